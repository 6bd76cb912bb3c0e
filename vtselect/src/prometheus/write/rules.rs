//! The file that names what is written, in TOML.

use crate::prometheus::lower::{Steps, lower};
use crate::prometheus::metric::Family;
use crate::prometheus::read::read;
use axum::http::{HeaderName, HeaderValue};
use common::ids::TenantId;
use common::time::UnixNanos;
use promql_parser::parser::value::ValueType;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

/// What is written, and how.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rules {
    /// Whose spans are counted
    #[serde(default, deserialize_with = "tenant")]
    pub(super) tenant: TenantId,
    /// Labels that all series get
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    /// Headers of the requests
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    #[serde(rename = "series")]
    pub(super) rules: Vec<Rule>,
}

/// The series of one name.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rule {
    pub(super) name: String,
    /// PromQL over spans; `$interval` stands for the time between two samples
    query: String,
    /// Numbers are added up, as `rate()` wants them
    #[serde(default)]
    pub(super) counter: bool,
    /// Each series names the trace of its slowest span
    #[serde(default)]
    pub(super) exemplars: bool,
}

/// # Errors
/// Where the file names no tenant as one is named.
fn tenant<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TenantId, D::Error> {
    let tenant = String::deserialize(deserializer)?;
    let wrong = |error| D::Error::custom(format_args!("tenant: {error}"));
    tenant.parse().map_err(wrong)
}

impl Rules {
    /// Looks for what a server would refuse, or never see.
    fn check(&self) -> Result<(), String> {
        for (name, value) in &self.headers {
            // The value may be secret.
            if HeaderName::try_from(name).is_err() || HeaderValue::try_from(value).is_err() {
                return Err(format!(
                    "headers: {name:?} or its value contains a character that is invalid in HTTP headers"
                ));
            }
        }
        match self.rules.iter().any(|rule| rule.name.is_empty()) {
            true => Err("a series has an empty name".to_owned()),
            false if self.rules.is_empty() => Err("the file has no [[series]]: nothing would be written".to_owned()),
            false => Ok(()),
        }
    }
}

impl Rule {
    /// The query for an interval.
    pub(super) fn query(&self, interval: Duration) -> String {
        self.query
            .replace("$interval", &format!("{}s", interval.as_secs().max(1)))
    }
}

impl FromStr for Rules {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rules: Self = toml::from_str(text).map_err(|error| reason(text, &error))?;
        rules.check()?;
        let lookback = Duration::from_secs(60);
        let steps = Steps {
            first: UnixNanos(0),
            step: 1,
            count: 1,
            lookback,
        };
        for rule in &rules.rules {
            let query = read(&rule.query(lookback)).map_err(|error| format!("{}: {error}", rule.name))?;
            let program = lower(&query, steps).map_err(|error| format!("{}: {error}", rule.name))?;
            let is_of_spans = matches!(program.selections.as_slice(), [only] if only.metric.of != Family::Resources && !only.metric.is_of_usage());
            if rule.exemplars && !is_of_spans {
                return Err(format!(
                    "{}: exemplars require a query with exactly one selector, of span or service graph metrics",
                    rule.name
                ));
            }
            if query.value_type() != ValueType::Vector {
                return Err(format!(
                    "{}: the query must return an instant vector, not a scalar",
                    rule.name
                ));
            }
        }
        match repeated(&rules.rules) {
            Some(name) => Err(format!("{name}: duplicate name; each query needs a unique name")),
            None => Ok(rules),
        }
    }
}

/// A name that several rules have: a series of two of them would have two values at a time.
fn repeated(rules: &[Rule]) -> Option<&str> {
    let mut known = BTreeSet::new();
    let mut names = rules.iter().map(|rule| rule.name.as_str());
    names.find(|name| !known.insert(*name))
}

/// What is wrong, and in which line. Neither the line nor a value is shown: headers may have a secret.
fn reason(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = 1 + before.matches('\n').count();
    let message = error.message();
    match message.split_once(", expected ") {
        Some((found, expected)) if found.starts_with("invalid") => format!("line {line}: expected {expected}"),
        _ => format!("line {line}: {message}"),
    }
}

impl Default for Rules {
    /// What Tempo's metrics-generator writes by default, with the same names, but for the size of spans: it is not stored.
    fn default() -> Self {
        let rule = |name: &str, labels: &str| Rule {
            name: name.to_owned(),
            query: format!("sum by ({labels}) (increase({name}[$interval]))"),
            counter: true,
            // The time that a call took is that of its server.
            exemplars: name.ends_with("_latency_bucket") || name.ends_with("_server_seconds_bucket"),
        };
        let (spans, calls) = (
            "service, span_name, span_kind, status_code",
            "client, server, connection_type",
        );
        let (spans_by, calls_by) = (format!("{spans}, le"), format!("{calls}, le"));
        Self {
            tenant: TenantId::default(),
            labels: BTreeMap::new(),
            headers: BTreeMap::new(),
            rules: vec![
                rule("traces_spanmetrics_calls_total", spans),
                rule("traces_spanmetrics_latency_bucket", &spans_by),
                rule("traces_spanmetrics_latency_sum", spans),
                rule("traces_spanmetrics_latency_count", spans),
                rule("traces_service_graph_request_total", calls),
                rule("traces_service_graph_request_failed_total", calls),
                rule("traces_service_graph_request_server_seconds_bucket", &calls_by),
                rule("traces_service_graph_request_server_seconds_sum", calls),
                rule("traces_service_graph_request_server_seconds_count", calls),
                rule("traces_service_graph_request_client_seconds_bucket", &calls_by),
                rule("traces_service_graph_request_client_seconds_sum", calls),
                rule("traces_service_graph_request_client_seconds_count", calls),
            ],
        }
    }
}
