//! Decodes the files and pipes that an operator provides, and explains syntax errors in them.

use std::borrow::Cow;
use std::io::{self, Read as _};
use std::path::Path;

/// Decodes UTF-8, or the encoding that a byte order mark announces. Windows tools write such marks.
///
/// # Errors
/// Fails if the bytes are not text. That includes NUL characters, of which UTF-16 without a mark is full.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if !is_malformed && !text.contains('\0') {
        return Ok(text);
    }
    let is_valid = |line: &&str| !line.contains([char::REPLACEMENT_CHARACTER, '\0']);
    let line = 1 + text.lines().take_while(is_valid).count();
    let message = format!("line {line} is not valid UTF-8: save the file as UTF-8");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Reads and decodes a text file.
///
/// # Errors
/// Fails if the file cannot be read or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&std::fs::read(path)?)?.into_owned())
}

/// Reads and decodes all of standard input.
///
/// # Errors
/// Fails if the input cannot be read or is not text.
pub fn read_stdin() -> io::Result<String> {
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(decode(&bytes)?.into_owned())
}

/// Formats a TOML parser error for `text`, including the offending line.
pub fn toml_error(text: &str, error: &toml::de::Error) -> String {
    let hint = parse_error_hint(text, error.span().map_or(0, |span| span.start));
    format!("{}{hint}", error.to_string().trim_end())
}

/// Formats a JSON parser error for `text`, with a hint about common causes.
pub fn json_error(text: &str, error: &serde_json::Error) -> String {
    let lines_before = error.line().saturating_sub(1);
    let before: usize = text.split_inclusive('\n').take(lines_before).map(str::len).sum();
    let line = text.get(before..).unwrap_or_default();
    let hint = match parse_error_hint(text, before) {
        "" if line.trim_start().starts_with(['/', '#']) => " (JSON does not allow comments: remove them)",
        hint => hint,
    };
    format!("{error}{hint}")
}

/// Returns a hint for a parser error at byte `offset` of `text`, or an empty string. It detects copy-and-paste problems
/// that the parser does not explain, such as the typographic quotes and no-break spaces of word processors and web
/// pages.
pub fn parse_error_hint(text: &str, offset: usize) -> &'static str {
    if text.trim_start().starts_with("```") {
        return " (the file starts with a Markdown code fence: remove the ``` lines)";
    }
    if text.contains('\r') && !text.contains('\n') {
        return " (the file has classic Mac (CR) line endings: save it with Unix or Windows line endings)";
    }
    let before = text.get(..offset).unwrap_or_default();
    let start = before.rfind('\n').map_or(0, |end| end + 1);
    let line = text
        .get(start..)
        .and_then(|rest| rest.lines().next())
        .unwrap_or_default();
    if line.contains(['“', '”', '„', '‘', '’']) {
        " (the line has typographic quotes: replace them with \")"
    } else if line.contains('\u{a0}') {
        " (the line has a no-break space: replace it with a regular space)"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_identifies_look_alike_characters() {
        let text = "a = 1 # “\nb = “2”\nc\u{a0}= 3\nd = 4";
        let hints = ["a", "b", "c", "d"].map(|key| parse_error_hint(text, text.rfind(key).unwrap()));
        assert!(hints[0].contains("quotes") && hints[1].contains("quotes") && hints[2].contains("no-break"));
        assert_eq!((hints[3], parse_error_hint(text, 1000)), ("", hints[0]));
    }

    #[test]
    fn hint_identifies_code_fences_comments_and_line_endings() {
        let json = |text: &str| json_error(text, &serde_json::from_str::<serde_json::Value>(text).unwrap_err());
        assert!(json("```json\n{}\n```").contains("Markdown"));
        assert!(json("{\n// both\n\"a\": 1}").contains("does not allow comments"));
        assert!(json("{\n\"a\": “b”}").contains("quotes"));
        assert!(!json("{\"a\": }").contains('('));
        let toml = |text: &str| toml_error(text, &toml::from_str::<toml::Table>(text).unwrap_err());
        assert!(toml("```toml\na = 1\n```").contains("Markdown"));
        assert!(toml("a = 1\rb = 2\r").contains("classic Mac"));
    }

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        let utf16 =
            |text: &str, to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>();
        for text in ["", "a = 1\r\n", "größe = \"😀\""] {
            let with_bom = format!("\u{feff}{text}");
            for bytes in [
                text.into(),
                with_bom.clone().into_bytes(),
                utf16(&with_bom, u16::to_le_bytes),
                utf16(&with_bom, u16::to_be_bytes),
            ] {
                assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
        let without_bom = "secret\n";
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert!(decode(&utf16(without_bom, to_bytes)).is_err());
        }
        let latin = b"a = 1\n# gr\xf6\xdfe\n";
        let message = decode(latin).unwrap_err().to_string();
        assert_eq!(message, "line 2 is not valid UTF-8: save the file as UTF-8");
    }
}
