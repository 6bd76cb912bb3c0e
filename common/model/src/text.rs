//! Decodes text as editors and tools save and send it: in UTF-8 or, on Windows, UTF-16, with or without a byte order
//! mark.

use std::borrow::Cow;
use std::io;
use std::path::Path;

/// The bytes are not text in a supported encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid UTF-8: save the file as UTF-8")]
pub struct TextEncodingError {
    line: usize,
}

/// Decodes the contents of a text file.
///
/// # Errors
/// Fails if the bytes are neither valid UTF-8 nor recognizable as UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextEncodingError> {
    let decode_utf16 = |text: &[u8], from_bytes: fn([u8; 2]) -> u16| {
        let (pairs, _) = text.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| from_bytes(*pair)).collect();
        Cow::Owned(String::from_utf16_lossy(&units))
    };
    match bytes {
        [0xff, 0xfe, text @ ..] => Ok(decode_utf16(text, u16::from_le_bytes)),
        [0xfe, 0xff, text @ ..] => Ok(decode_utf16(text, u16::from_be_bytes)),
        // Without a byte order mark, UTF-16 is recognized by an ASCII first character, which JSON and TOML start with.
        [1..=0x7f, 0, ..] => Ok(decode_utf16(bytes, u16::from_le_bytes)),
        [0, 1..=0x7f, ..] => Ok(decode_utf16(bytes, u16::from_be_bytes)),
        [0xef, 0xbb, 0xbf, text @ ..] | text => match std::str::from_utf8(text) {
            Ok(text) => Ok(Cow::Borrowed(text)),
            Err(error) => {
                let before = text.get(..error.valid_up_to()).unwrap_or_default();
                let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
                Err(TextEncodingError { line })
            }
        },
    }
}

/// Reads and decodes a text file.
///
/// # Errors
/// Fails if the file cannot be read or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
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
    fn encoding_is_detected_with_and_without_a_byte_order_mark() {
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
        let without_bom = "{\"größe\": \"😀\"}";
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode(&utf16(without_bom, to_bytes)).unwrap(), without_bom);
        }
        let latin = b"a = 1\n# gr\xf6\xdfe\n";
        let message = decode(latin).unwrap_err().to_string();
        assert_eq!(message, "line 2 is not valid UTF-8: save the file as UTF-8");
    }
}
