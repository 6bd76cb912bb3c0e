//! Keeps control characters in names and values from reaching a terminal, which would interpret them.

use std::io::{self, Write};

/// Writes control characters, except for tabs and line ends, as JSON escapes. JSON keeps its meaning: it can contain
/// them only in strings, where encoders leave U+007F to U+009F unescaped. Each write must hold whole characters.
pub(crate) struct EscapedOutput<W>(pub(crate) W);

impl<W: Write> Write for EscapedOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut escaped = Vec::with_capacity(bytes.len());
        for character in String::from_utf8_lossy(bytes).chars() {
            if character.is_control() && !matches!(character, '\t' | '\n' | '\r') {
                write!(escaped, "\\u{:04x}", u32::from(character))?;
            } else {
                escaped.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        self.0.write_all(&escaped)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Prints a line to stderr, because scripts parse stdout.
pub(crate) fn print_status(line: &str) {
    // A failed write to stderr must not stop the command.
    let _ = writeln!(EscapedOutput(io::stderr()), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn json_keeps_its_value_and_has_no_control_characters() {
        let name: String = ('\0'..='\u{17f}').flat_map(|character| ['\\', character]).collect();
        let value = json!({"name": name});
        let mut out = EscapedOutput(Vec::new());
        write!(out, "{value}").unwrap();
        let text = String::from_utf8(out.0).unwrap();
        assert!(!text.contains(char::is_control), "{text:?}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }
}
