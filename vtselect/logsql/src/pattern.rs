//! Patterns of `extract` and templates of `format`: text with `<field>` placeholders.

/// A literal text and the placeholder after it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PatternStep {
    /// The text before the placeholder, with HTML escapes such as `&lt;` decoded.
    pub prefix: String,
    /// The name of the field; empty for `<_>`, `<*>` and `<>`, and for text after the last placeholder.
    pub field: String,
    /// The option before a `:` in the placeholder, such as `q` in `<q:name>`. It selects how the value is converted.
    pub option: String,
}

/// All placeholder options. Anything else before a `:` is part of the field name, as in `<span_attr:http.route>`.
const OPTIONS: [&str; 16] = [
    "base64decode",
    "base64encode",
    "duration",
    "duration_seconds",
    "hexdecode",
    "hexencode",
    "hexnumdecode",
    "hexnumencode",
    "ipv4",
    "lc",
    "plain",
    "q",
    "time",
    "uc",
    "urldecode",
    "urlencode",
];

/// The reason why a pattern is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExtractPatternError {
    /// A `<` without `>`.
    #[error("missing '>' after '<{0}'")]
    Unclosed(String),
    /// Two placeholders with no text between them.
    #[error("missing text between <{0}> and <{1}>")]
    Adjacent(String, String),
    /// A placeholder that ends with `*`.
    #[error("a field name cannot end with '*': <{0}>")]
    Wildcard(String),
    /// The pattern has no named placeholder.
    #[error("missing a named placeholder such as <field>")]
    NoField,
}

/// Parses a `format` template. Any text without an unclosed `<` or a wildcard field name is valid.
pub fn parse_template(s: &str) -> Result<Vec<PatternStep>, ExtractPatternError> {
    let steps = parse_steps(s)?;
    match steps.iter().find(|step| step.field.ends_with('*')) {
        Some(step) => Err(ExtractPatternError::Wildcard(step.field.clone())),
        None => Ok(steps),
    }
}

/// Parses an `extract` pattern. It needs at least one named placeholder, and text between any two placeholders.
pub fn parse_pattern(s: &str) -> Result<Vec<PatternStep>, ExtractPatternError> {
    let steps = parse_template(s)?;
    if let Some(pair) = steps
        .windows(2)
        .find(|pair| matches!(pair, [_, next] if next.prefix.is_empty()))
    {
        let name = |step: Option<&PatternStep>| step.map(|step| step.field.clone()).unwrap_or_default();
        return Err(ExtractPatternError::Adjacent(name(pair.first()), name(pair.last())));
    }
    if steps.iter().all(|step| step.field.is_empty()) {
        Err(ExtractPatternError::NoField)
    } else {
        Ok(steps)
    }
}

fn parse_steps(s: &str) -> Result<Vec<PatternStep>, ExtractPatternError> {
    let mut steps = Vec::new();
    let mut rest = s;
    while let Some((prefix, tail)) = rest.split_once('<') {
        let (placeholder, tail) = tail
            .split_once('>')
            .ok_or_else(|| ExtractPatternError::Unclosed(tail.to_owned()))?;
        steps.push(parse_step(prefix, placeholder));
        rest = tail;
    }
    if !rest.is_empty() {
        steps.push(parse_step(rest, ""));
    }
    Ok(steps)
}

fn parse_step(prefix: &str, placeholder: &str) -> PatternStep {
    let placeholder = if matches!(placeholder, "_" | "*") {
        ""
    } else {
        placeholder
    };
    let (option, field) = placeholder
        .split_once(':')
        .filter(|(option, _)| option.is_empty() || OPTIONS.contains(&option.trim()))
        .unwrap_or(("", placeholder));
    PatternStep {
        prefix: htmlize::unescape(prefix).into_owned(),
        field: field.trim().to_owned(),
        option: option.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(s: &str) -> Vec<(String, String, String)> {
        parse_template(s)
            .expect(s)
            .into_iter()
            .map(|step| (step.prefix, step.field, step.option))
            .collect()
    }

    fn triple(prefix: &str, field: &str, option: &str) -> (String, String, String) {
        (prefix.into(), field.into(), option.into())
    }

    #[test]
    fn templates_are_text_and_placeholders() {
        assert_eq!(parsed(""), []);
        assert_eq!(parsed("foo"), [triple("foo", "", "")]);
        assert_eq!(
            parsed("&rarr; &euro &ampx &#65 &#x80;"),
            [triple("→ &euro &x A €", "", "")]
        );
        assert_eq!(
            parsed("a&lt;&#38;&bad;<q: b ><_>c"),
            [triple("a<&&bad;", "b", "q"), triple("", "", ""), triple("c", "", "")]
        );
        assert_eq!(
            parsed("<span_attr:a.b><q:span_attr:a.b><:q:a>"),
            [
                triple("", "span_attr:a.b", ""),
                triple("", "span_attr:a.b", "q"),
                triple("", "q:a", "")
            ]
        );
        assert_eq!(parse_template("<foo"), Err(ExtractPatternError::Unclosed("foo".into())));
        assert!(parse_template("<foo*>").is_err());
    }

    #[test]
    fn patterns_need_a_name_and_delimiters() {
        for wrong in ["", "foobar", "<>", "<_>x", "<foo><bar>", "abc<foo><_>", "<a*>"] {
            assert!(parse_pattern(wrong).is_err(), "{wrong}");
        }
        assert_eq!(parse_pattern("foo<bar> <*>baz").map(|steps| steps.len()), Ok(3));
    }
}
