//! Parser for the fields of `multipart/form-data` forms (RFC 7578).

/// The media type, without parameters.
pub(super) const MEDIA_TYPE: &str = "multipart/form-data";

/// The reason why a form is malformed.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum MultipartError {
    #[error("it has no boundary")]
    NoBoundary,
    #[error("it has no parts")]
    NoParts,
    #[error("a part is not terminated")]
    UnterminatedPart,
    #[error("a part has no header")]
    NoHeader,
    #[error("the header of a part is not terminated")]
    UnterminatedHeader,
}

/// Returns the names and values of the form's fields, in order. Files count as fields. Parts without a name are
/// skipped.
///
/// # Errors
/// Fails if the form is malformed.
pub(super) fn parse_fields(content_type: &str, body: &str) -> Result<Vec<(String, String)>, MultipartError> {
    let boundary = parameter(content_type, "boundary").ok_or(MultipartError::NoBoundary)?;
    let delimiter = format!("\r\n--{boundary}");
    // The first delimiter need not be preceded by a line break.
    let first = body.strip_prefix(delimiter.trim_start());
    let mut rest = match first {
        Some(rest) => rest,
        None => body.split_once(&delimiter).ok_or(MultipartError::NoParts)?.1,
    };
    let mut fields = Vec::new();
    while !rest.starts_with("--") {
        let (part, next) = rest.split_once(&delimiter).ok_or(MultipartError::UnterminatedPart)?;
        rest = next;
        let (_, part) = part.split_once("\r\n").ok_or(MultipartError::NoHeader)?;
        let (header, value) = match part.strip_prefix("\r\n") {
            Some(value) => ("", value),
            None => part.split_once("\r\n\r\n").ok_or(MultipartError::UnterminatedHeader)?,
        };
        if let Some(name) = header.split("\r\n").find_map(field_name) {
            fields.push((name, value.to_owned()));
        }
    }
    Ok(fields)
}

/// Returns the field name if `line` is a `Content-Disposition` header that has one.
fn field_name(line: &str) -> Option<String> {
    let (header, value) = line.split_once(':')?;
    if header.trim().eq_ignore_ascii_case("content-disposition") {
        parameter(value, "name")
    } else {
        None
    }
}

/// Returns the value of the parameter `; name=value` or `; name="value"`.
fn parameter(text: &str, name: &str) -> Option<String> {
    let mut rest = text;
    loop {
        rest = rest.split_once(';')?.1.trim_start();
        let Some((found, value)) = rest.split_once('=') else {
            continue;
        };
        let (value, after) = match value.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => value.split_at(value.find(';').unwrap_or(value.len())),
        };
        if found.trim().eq_ignore_ascii_case(name) {
            // Browsers escape quotes in names this way.
            return Some(value.trim_end().replace("%22", "\""));
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let owned = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
        pairs.iter().map(owned).collect()
    }

    #[test]
    fn fields_are_read_as_browsers_and_curl_send_them() {
        let body = "--xyz\r\nContent-Disposition: form-data; name=\"query\"\r\n\r\na:b | fields\r\nc\r\n--xyz\r\n\
                    content-type: text/plain\r\ncontent-disposition: form-data; filename=\"a;name=b\"; name=limit\r\n\r\n5\
                    \r\n--xyz\r\n\r\nno name\r\n--xyz--\r\n";
        let expected = pairs(&[("query", "a:b | fields\r\nc"), ("limit", "5")]);
        for content_type in [
            "multipart/form-data; boundary=xyz",
            "multipart/form-data; charset=utf-8; boundary=\"xyz\"",
        ] {
            assert_eq!(parse_fields(content_type, body), Ok(expected.clone()), "{content_type}");
        }
        let preamble = format!("preamble\r\n{body}");
        assert_eq!(
            parse_fields("multipart/form-data;boundary=xyz", &preamble),
            Ok(expected)
        );
    }

    #[test]
    fn malformed_forms_are_rejected() {
        let kind = "multipart/form-data; boundary=b";
        for (kind, body) in [
            ("multipart/form-data", ""),
            (kind, ""),
            (kind, "--b"),
            (kind, "--b\r\nContent-Disposition: form-data; name=a\r\n\r\nopen"),
            (kind, "--b no line\r\n--b--"),
            (kind, "--b\r\nContent-Disposition: form-data; name=a\r\n--b--"),
        ] {
            assert!(parse_fields(kind, body).is_err(), "{body}");
        }
        assert_eq!(parse_fields(kind, "--b--"), Ok(Vec::new()));
    }
}
