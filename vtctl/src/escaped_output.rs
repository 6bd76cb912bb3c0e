//! Keeps control characters in names and values from reaching a terminal, which would interpret them.

use common_plan::query::chars::is_printable;
use std::fmt::Write as _;
use std::io::{self, Write};

/// Returns `text` as one line, with control characters and invisible ones as JSON escapes. Text from spans, files and
/// other servers goes through this function, so that it can neither control a terminal nor imitate a line of output.
pub(crate) fn escape_line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ if is_printable(character) => escaped.push(character),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    _ = write!(escaped, "\\u{unit:04x}");
                }
            }
        }
    }
    escaped
}

/// Like [`escape_line`], in double quotes.
pub(crate) fn quote(text: &str) -> String {
    format!("\"{}\"", escape_line(&text.replace('\\', "\\\\").replace('"', "\\\"")))
}

/// Applies [`escape_line`] to all but tabs and line ends. JSON keeps its meaning: it can contain the other characters
/// only in strings. Each write must hold whole characters.
pub(crate) struct EscapedOutput<W>(pub(crate) W);

impl<W: Write> Write for EscapedOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut escaped = String::with_capacity(bytes.len());
        for part in String::from_utf8_lossy(bytes).split_inclusive(['\t', '\n']) {
            // A carriage return on its own would let the rest overwrite the line.
            let text = part
                .strip_suffix("\r\n")
                .unwrap_or_else(|| part.trim_end_matches(['\t', '\n']));
            escaped.push_str(&escape_line(text));
            escaped.push_str(part.strip_prefix(text).unwrap_or_default());
        }
        self.0.write_all(escaped.as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Prints a warning, whose text may quote spans.
pub(crate) fn write_warning(out: &mut impl Write, warning: &str) -> io::Result<()> {
    writeln!(out, "Warning: {}.", escape_line(warning))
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

    #[test]
    fn only_layout_and_visible_characters_reach_the_terminal() {
        let text = "Zürich\tไม้\r\na\rb\u{1b}\u{202e}\u{e0041}\n";
        assert_eq!(escape_line(text), r"Zürich\tไม้\r\na\rb\u001b\u202e\udb40\udc41\n");
        let mut out = EscapedOutput(Vec::new());
        write!(out, "{text}").unwrap();
        let expected = "Zürich\tไม้\r\na\\rb\\u001b\\u202e\\udb40\\udc41\n";
        assert_eq!(String::from_utf8(out.0).unwrap(), expected);
    }
}
