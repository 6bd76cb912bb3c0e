//! Tells query languages apart, for errors: who asks one API in the language of another is told so, not only which sign is wrong.
//! It guesses, and is asked only about texts that were refused.

use regex::Regex;

/// A language that people write queries for traces in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    LogsQl,
    TraceQl,
    PromQl,
    Sql,
}

/// What each language has and the others lack, in the order in which it is looked for.
const MARKS: [(Language, &str); 4] = [
    (Language::Sql, r"(?is)^\s*select\s.*\sfrom\s"),
    (
        Language::LogsQl,
        r#"(?x) (^|[\s(!])_(time|stream|msg)\s*: | [\w"]:(=|~|!|>|<|") | ^[^{|]*\w:\w
           | \|\s*(stats|fields|sort|uniq|limit|filter|unpack_json|format|math)\s "#,
    ),
    (
        Language::PromQl,
        r"(?x) \[\d+(ms|[smhdwy]) | [a-zA-Z_]\w*\{[^}]*\}
           | ^\s*(sum|avg|min|max|count|topk|bottomk|i?rate|increase|i?delta|histogram_quantile|absent|label_replace)\s*
             ((by|without)\s*\([^)]*\)\s*)?\( ",
    ),
    // Selectors of streams begin with a brace, too.
    (
        Language::TraceQl,
        r"(?xs) ^[\s(]*\{ ( \s*\} | .* ( && | \|\| | [{\s(!](resource|span|parent|event|link|instrumentation)?\.\w
           | \w\s+(=~?|!=|!~|[<>]=?)\s ) ) ",
    ),
];

impl Language {
    /// The language that a text seems to be in; `None` for one that may be in any.
    fn of(text: &str) -> Option<Self> {
        let has = |mark: &str| Regex::new(mark).is_ok_and(|mark| mark.is_match(text));
        let found = MARKS.iter().find(|(_, mark)| has(mark));
        found.map(|(language, _)| *language)
    }

    /// What to add to the error for a text that was refused as one in this language; `None` where it may be in it.
    pub fn hint_for(self, text: &str) -> Option<&'static str> {
        let other = Self::of(text).filter(|other| *other != self)?;
        Some(other.hint())
    }

    fn hint(self) -> &'static str {
        match self {
            Self::LogsQl => "this looks like LogsQL: send it to /select/logsql",
            Self::TraceQl => "this looks like TraceQL: send it to /select/tempo, or use a Tempo data source in Grafana",
            Self::PromQl => {
                "this looks like PromQL: send it to /select/prometheus, or use a Prometheus data source in Grafana"
            }
            Self::Sql => {
                "this looks like SQL, which is not supported: see docs/query/logsql.md and docs/query/traceql.md"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn languages_are_told_apart() {
        for (language, texts) in [
            (
                Language::LogsQl,
                &[
                    "name:=x",
                    "_time:5m error",
                    r#"{resource_attr:service.name="shop"} duration:>5ms"#,
                    "* | stats by (name) count()",
                    "service:shop",
                    r#""resource_attr:service.name":=shop"#,
                ][..],
            ),
            (
                Language::TraceQl,
                &[
                    "{ status = error }",
                    r#"{ resource.service.name = "shop" && duration > 1s }"#,
                    "{ } | rate() by (name)",
                    "({ a = 1 } | count()) > 2",
                    "{ span:id = \"1\" }",
                ],
            ),
            (
                Language::PromQl,
                &[
                    "rate(traces_spanmetrics_calls_total[5m])",
                    "sum by (service) (increase(x[1h]))",
                    r#"up{job="vt"}"#,
                    "histogram_quantile(0.9, x)",
                ],
            ),
            (
                Language::Sql,
                &["SELECT * FROM spans", "select name from spans where x = 1"],
            ),
        ] {
            for text in texts {
                assert_eq!(Language::of(text), Some(language), "{text}");
                assert_eq!(language.hint_for(text), None, "{text}");
            }
        }
        for text in [
            "",
            "error",
            "name = x",
            "GET /cart",
            "(a or b)",
            r#"{service.name="x"}"#,
            r#"{status="error",env=~"a b"}"#,
        ] {
            assert_eq!(Language::of(text), None, "{text}");
        }
    }
}
