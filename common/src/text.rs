//! Texts as people's programs save and send them: in UTF-8 or, as Windows does, in UTF-16, with or without a byte-order mark.

use std::borrow::Cow;
use std::io;
use std::path::Path;

/// Bytes that are no text that is known here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid UTF-8: save the file as UTF-8")]
pub struct NotText {
    line: usize,
}

/// The text in a file's bytes.
///
/// # Errors
/// It is in an encoding that nothing in it names.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let pairs = |text: &[u8], from_bytes: fn([u8; 2]) -> u16| {
        let (pairs, _) = text.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| from_bytes(*pair)).collect();
        Cow::Owned(String::from_utf16_lossy(&units))
    };
    match bytes {
        [0xff, 0xfe, text @ ..] => Ok(pairs(text, u16::from_le_bytes)),
        [0xfe, 0xff, text @ ..] => Ok(pairs(text, u16::from_be_bytes)),
        // Without a mark, a first character of ASCII shows it, which JSON and TOML begin with.
        [1..=0x7f, 0, ..] => Ok(pairs(bytes, u16::from_le_bytes)),
        [0, 1..=0x7f, ..] => Ok(pairs(bytes, u16::from_be_bytes)),
        [0xef, 0xbb, 0xbf, text @ ..] | text => match std::str::from_utf8(text) {
            Ok(text) => Ok(Cow::Borrowed(text)),
            Err(error) => {
                let before = text.get(..error.valid_up_to()).unwrap_or_default();
                let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
                Err(NotText { line })
            }
        },
    }
}

/// The text of a file.
///
/// # Errors
/// It cannot be read, or is no text.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

/// The parser's message about `text`, with the line that it is about.
pub fn toml_error(text: &str, error: &toml::de::Error) -> String {
    let hint = look_alikes(text, error.span().map_or(0, |span| span.start));
    format!("{}{hint}", error.to_string().trim_end())
}

/// The parser's message about JSON in `text`.
pub fn json_error(text: &str, error: &serde_json::Error) -> String {
    let lines_before = error.line().saturating_sub(1);
    let before: usize = text.split_inclusive('\n').take(lines_before).map(str::len).sum();
    let line = text.get(before..).unwrap_or_default();
    let hint = match look_alikes(text, before) {
        "" if line.trim_start().starts_with(['/', '#']) => " (JSON does not allow comments: remove them)",
        hint => hint,
    };
    format!("{error}{hint}")
}

/// What a parser's error at byte `at` of `text` does not say: that the line has characters which word processors and web pages put in
/// the place of plain quotes and spaces. Nothing if it has none.
pub(crate) fn look_alikes(text: &str, at: usize) -> &'static str {
    if text.trim_start().starts_with("```") {
        return " (the file starts with a Markdown code fence: remove the ``` lines)";
    }
    if text.contains('\r') && !text.contains('\n') {
        return " (the file has classic Mac (CR) line endings: save it with Unix or Windows line endings)";
    }
    let before = text.get(..at).unwrap_or_default();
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
    fn characters_that_look_right_are_named() {
        let text = "a = 1 # “\nb = “2”\nc\u{a0}= 3\nd = 4";
        let hints = ["a", "b", "c", "d"].map(|key| look_alikes(text, text.rfind(key).unwrap()));
        assert!(hints[0].contains("quotes") && hints[1].contains("quotes") && hints[2].contains("no-break"));
        assert_eq!((hints[3], look_alikes(text, 1000)), ("", hints[0]));
    }

    #[test]
    fn what_is_around_or_between_the_text_is_named() {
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
    fn byte_order_marks_tell_the_encoding() {
        let utf16 =
            |text: &str, to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>();
        for text in ["", "a = 1\r\n", "größe = \"😀\""] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.into(),
                marked.clone().into_bytes(),
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
            ] {
                assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
        let unmarked = "{\"größe\": \"😀\"}";
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode(&utf16(unmarked, to_bytes)).unwrap(), unmarked);
        }
        let latin = b"a = 1\n# gr\xf6\xdfe\n";
        let why = decode(latin).unwrap_err().to_string();
        assert_eq!(why, "line 2 is not valid UTF-8: save the file as UTF-8");
    }
}
