//! Parses quoted strings by Go's rules, extended with single-quoted strings.

/// Parses the string in double quotes, single quotes or backquotes at the start of `s`. Returns its value and the
/// number of input bytes consumed, or `None` if it is unterminated or has an invalid escape.
pub fn unquote_prefix(s: &str) -> Option<(String, usize)> {
    let quote = s.chars().next()?;
    if quote == '`' {
        let end = s.get(1..)?.find('`')?;
        return Some((s.get(1..=end)?.replace('\r', ""), end + 2));
    }
    let mut rest = s.get(1..)?;
    let mut bytes = Vec::new();
    loop {
        let c = rest.chars().next()?;
        let tail = rest.get(c.len_utf8()..)?;
        if c == quote {
            return Some((String::from_utf8(bytes).ok()?, s.len() - tail.len()));
        }
        rest = match c {
            '\\' => unescape(tail, quote, &mut bytes)?,
            '\n' if quote == '"' => return None,
            c => {
                bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
                tail
            }
        };
    }
}

/// Decodes the escape sequence that follows a backslash, appends it to `out` and returns the remaining input.
fn unescape<'s>(s: &'s str, quote: char, out: &mut Vec<u8>) -> Option<&'s str> {
    let c = s.chars().next()?;
    let tail = s.get(c.len_utf8()..)?;
    let plain = match c {
        'a' => 7,
        'b' => 8,
        'f' => 12,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 11,
        '\\' => b'\\',
        '"' | '\'' if c == quote => u8::try_from(c).ok()?,
        'x' => return push_code(tail, 2, 16, quote, out),
        '0'..='7' => return push_code(s, 3, 8, quote, out),
        'u' => return push_char(tail, 4, out),
        'U' => return push_char(tail, 8, out),
        _ => return None,
    };
    out.push(plain);
    Some(tail)
}

/// Decodes `\xff` or `\377`, which denotes a byte in double quotes and a character in single quotes.
fn push_code<'s>(s: &'s str, digits: usize, radix: u32, quote: char, out: &mut Vec<u8>) -> Option<&'s str> {
    let (code, tail) = split_code(s, digits, radix)?;
    let byte = u8::try_from(code).ok()?;
    if quote == '"' {
        out.push(byte);
    } else {
        out.extend(char::from(byte).encode_utf8(&mut [0; 4]).bytes());
    }
    Some(tail)
}

fn push_char<'s>(s: &'s str, digits: usize, out: &mut Vec<u8>) -> Option<&'s str> {
    let (code, tail) = split_code(s, digits, 16)?;
    out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
    Some(tail)
}

fn split_code(s: &str, digits: usize, radix: u32) -> Option<(u32, &str)> {
    let (code, tail) = s.split_at_checked(digits)?;
    let all = code.chars().all(|c| c.is_digit(radix));
    Some((all.then(|| u32::from_str_radix(code, radix).ok())??, tail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_all_three_quote_styles() {
        for (text, value, length) in [
            (r#""a\"b\x41\101\u00e9\t" x"#, "a\"bA\u{41}é\t", 22),
            (r"'it\'s \xe9'", "it's é", 12),
            ("`a\\n\r`x", "a\\n", 6),
            ("''", "", 2),
            ("'a\nb'", "a\nb", 5),
        ] {
            assert_eq!(unquote_prefix(text), Some((value.to_owned(), length)), "{text}");
        }
        for wrong in [
            "\"",
            "\"a",
            "'a",
            "`a",
            r#""\q""#,
            r#""\'""#,
            r#"'\"'"#,
            "\"a\nb\"",
            r#""\ud800""#,
            r#""\xff""#,
            r#""\400""#,
            r#""\x4""#,
        ] {
            assert_eq!(unquote_prefix(wrong), None, "{wrong}");
        }
    }
}
