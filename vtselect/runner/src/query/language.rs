//! Detects the language of a query to improve error messages. A user who sends a query to the API of another language
//! gets a hint in addition to the syntax error. Detection is heuristic and is used only for queries that were already
//! rejected.

use regex::Regex;

/// A language in which users may write trace queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryLanguage {
    LogsQl,
    TraceQl,
    PromQl,
    Sql,
}

/// Patterns that are unique to each language, in the order in which they are tried.
const LANGUAGE_PATTERNS: [(QueryLanguage, &str); 4] = [
    (QueryLanguage::Sql, r"(?is)^\s*select\s.*\sfrom\s"),
    (
        QueryLanguage::LogsQl,
        r#"(?x) (^|[\s(!])_(time|stream|msg)\s*: | [\w"]:(=|~|!|>|<|") | ^[^{|]*\w:\w
           | \|\s*(stats|fields|sort|uniq|limit|filter|unpack_json|format|math)\s "#,
    ),
    (
        QueryLanguage::PromQl,
        r"(?x) \[\d+(ms|[smhdwy]) | [a-zA-Z_]\w*\{[^}]*\}
           | ^\s*(sum|avg|min|max|count|topk|bottomk|i?rate|increase|i?delta|histogram_quantile|absent|label_replace)\s*
             ((by|without)\s*\([^)]*\)\s*)?\( ",
    ),
    // LogsQL stream selectors also start with a brace.
    (
        QueryLanguage::TraceQl,
        r"(?xs) ^[\s(]*\{ ( \s*\} | .* ( && | \|\| | [{\s(!](resource|span|parent|event|link|instrumentation)?\.\w
           | \w\s+(=~?|!=|!~|[<>]=?)\s ) ) ",
    ),
];

impl QueryLanguage {
    /// Guesses the language of a query. Returns `None` if it is ambiguous.
    fn detect(text: &str) -> Option<Self> {
        let matches_pattern = |pattern: &str| Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(text));
        let found = LANGUAGE_PATTERNS.iter().find(|(_, pattern)| matches_pattern(pattern));
        found.map(|(language, _)| *language)
    }

    /// Returns a hint to append to the error for a query that was rejected in this language, or `None` if the query may
    /// well be in this language.
    pub fn hint_for(self, text: &str) -> Option<&'static str> {
        let other = Self::detect(text).filter(|other| *other != self)?;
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
    fn languages_are_detected() {
        for (language, queries) in [
            (
                QueryLanguage::LogsQl,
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
                QueryLanguage::TraceQl,
                &[
                    "{ status = error }",
                    r#"{ resource.service.name = "shop" && duration > 1s }"#,
                    "{ } | rate() by (name)",
                    "({ a = 1 } | count()) > 2",
                    "{ span:id = \"1\" }",
                ],
            ),
            (
                QueryLanguage::PromQl,
                &[
                    "rate(traces_spanmetrics_calls_total[5m])",
                    "sum by (service) (increase(x[1h]))",
                    r#"up{job="vt"}"#,
                    "histogram_quantile(0.9, x)",
                ],
            ),
            (
                QueryLanguage::Sql,
                &["SELECT * FROM spans", "select name from spans where x = 1"],
            ),
        ] {
            for text in queries {
                assert_eq!(QueryLanguage::detect(text), Some(language), "{text}");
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
            assert_eq!(QueryLanguage::detect(text), None, "{text}");
        }
    }
}
