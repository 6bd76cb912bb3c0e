//! The TOML file that defines which series remote write sends.

use crate::prometheus::error::PromApiError;
use crate::prometheus::lower::{EvalSteps, lower};
use crate::prometheus::metric::SpanMetricFamily;
use crate::prometheus::parser::parse_query;
use crate::prometheus::warnings::check_query;
use axum::http::{HeaderName, HeaderValue};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::QueryCaveats;
use promql_parser::parser::value::ValueType;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

/// The contents of the rules file.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoteWriteRules {
    /// The tenant whose spans are counted.
    #[serde(default, deserialize_with = "tenant")]
    pub(super) tenant: TenantId,
    /// Labels added to all series.
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    /// HTTP headers added to all requests.
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    #[serde(rename = "series")]
    pub(super) rules: Vec<RemoteWriteRule>,
}

/// Defines the series of one metric name.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoteWriteRule {
    pub(super) name: String,
    /// A PromQL query over spans. `$interval` is replaced by the time between two samples.
    query: String,
    /// True if the values are accumulated into a counter, as `rate()` expects.
    #[serde(default)]
    pub(super) counter: bool,
    /// True if each series gets an exemplar with the trace of its slowest span.
    #[serde(default)]
    pub(super) exemplars: bool,
}

/// Deserializes a tenant id.
///
/// # Errors
/// Fails if the string is not a valid tenant id.
fn tenant<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TenantId, D::Error> {
    let tenant = String::deserialize(deserializer)?;
    let invalid = |error| D::Error::custom(format_args!("tenant: {error}"));
    tenant.parse().map_err(invalid)
}

/// The reason why the rules file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemoteWriteRulesError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("{0}")]
    Syntax(String),
    #[error("headers: {name:?} or its value contains a character that is invalid in HTTP headers")]
    InvalidHeader { name: String },
    #[error("a series has an empty name")]
    EmptyName,
    #[error("the file has no [[series]]: nothing would be written")]
    NoSeries,
    #[error("{name}: {error}")]
    InvalidQuery { name: String, error: PromApiError },
    #[error("{0}: exemplars require a query with exactly one selector, of span or service graph metrics")]
    UnsupportedExemplars(String),
    #[error("{0}: the query must return an instant vector, not a scalar")]
    ScalarQuery(String),
    #[error(
        "{0}: remote write supports no subquery, and no function that samples a range, such as deriv() or avg_over_time(), \
         because they would miss long spans. Write the inner expression, and apply the function on the receiving server"
    )]
    Subquery(String),
    #[error("{0}: duplicate name; each query needs a unique name")]
    DuplicateName(String),
}

impl RemoteWriteRules {
    pub(super) fn counters(&self) -> Vec<&RemoteWriteRule> {
        self.rules.iter().filter(|rule| rule.counter).collect()
    }

    pub(super) fn gauges(&self) -> Vec<&RemoteWriteRule> {
        self.rules.iter().filter(|rule| !rule.counter).collect()
    }

    /// Rejects rules that a server would reject, or that would never send anything.
    fn validate(&self) -> Result<(), RemoteWriteRulesError> {
        for (name, value) in &self.headers {
            // The value may be a secret, so keep it out of the error.
            if HeaderName::try_from(name).is_err() || HeaderValue::try_from(value).is_err() {
                return Err(RemoteWriteRulesError::InvalidHeader { name: name.clone() });
            }
        }
        if self.rules.iter().any(|rule| rule.name.is_empty()) {
            return Err(RemoteWriteRulesError::EmptyName);
        }
        if self.rules.is_empty() {
            return Err(RemoteWriteRulesError::NoSeries);
        }
        Ok(())
    }
}

impl RemoteWriteRule {
    /// A rule that is not written, but changes when spans arrive. It uses only labels that all rollups have.
    pub(super) fn span_counts() -> Self {
        Self {
            name: "span counts".to_owned(),
            query: "sum by (service, span_kind, status_code) (increase(traces_spanmetrics_calls_total[$interval]))"
                .to_owned(),
            counter: true,
            exemplars: false,
        }
    }

    /// Returns the query with `$interval` substituted.
    pub(super) fn query(&self, interval: Duration) -> String {
        self.query
            .replace("$interval", &format!("{}s", interval.as_secs().max(1)))
    }
}

impl FromStr for RemoteWriteRules {
    type Err = RemoteWriteRulesError;

    fn from_str(text: &str) -> Result<Self, RemoteWriteRulesError> {
        let rules: Self =
            toml::from_str(text).map_err(|error| RemoteWriteRulesError::Syntax(describe_toml_error(text, &error)))?;
        rules.validate()?;
        let lookback = Duration::from_secs(60);
        let steps = EvalSteps {
            first: UnixNanos(0),
            step: 1,
            count: 1,
            lookback,
        };
        for rule in &rules.rules {
            let invalid_query = |error| RemoteWriteRulesError::InvalidQuery {
                name: rule.name.clone(),
                error,
            };
            let query = parse_query(&rule.query(lookback)).map_err(invalid_query)?;
            let program = lower(&query, steps).map_err(invalid_query)?;
            let caveats = QueryCaveats::default();
            check_query(&query, &caveats);
            for warning in caveats.messages() {
                tracing::warn!(series = %rule.name, %warning, "check the query of a remote write series");
            }
            let supports_exemplars = matches!(program.selections.as_slice(), [only] if only.metric.family != SpanMetricFamily::Resources && !only.metric.is_usage());
            if rule.exemplars && !supports_exemplars {
                return Err(RemoteWriteRulesError::UnsupportedExemplars(rule.name.clone()));
            }
            // Only a selection with a single window can count long spans when they end.
            // At the time 0, a counter has nothing to select.
            let reads_spans =
                program.has_counters || program.selections.iter().any(|selection| !selection.metric.is_usage());
            if program.has_subqueries && reads_spans {
                return Err(RemoteWriteRulesError::Subquery(rule.name.clone()));
            }
            if query.value_type() != ValueType::Vector {
                return Err(RemoteWriteRulesError::ScalarQuery(rule.name.clone()));
            }
        }
        match duplicate_name(&rules.rules) {
            Some(name) => Err(RemoteWriteRulesError::DuplicateName(name.to_owned())),
            None => Ok(rules),
        }
    }
}

/// Returns a name that several rules use. A series produced by two of them would have two values at the same time.
fn duplicate_name(rules: &[RemoteWriteRule]) -> Option<&str> {
    let mut seen = BTreeSet::new();
    let mut names = rules.iter().map(|rule| rule.name.as_str());
    names.find(|name| !seen.insert(*name))
}

/// Describes a TOML error with its line number. Neither the line nor a value is included, because headers may contain
/// secrets.
fn describe_toml_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = 1 + before.matches('\n').count();
    let message = error.message();
    match message.split_once(", expected ") {
        Some((found, expected)) if found.starts_with("invalid") => format!("line {line}: expected {expected}"),
        _ => format!("line {line}: {message}"),
    }
}

impl Default for RemoteWriteRules {
    /// The series that Tempo's metrics-generator writes by default, under the same names. The span size is omitted,
    /// because it is not stored.
    fn default() -> Self {
        let rule = |name: &str, labels: &str| RemoteWriteRule {
            name: name.to_owned(),
            query: format!("sum by ({labels}) (increase({name}[$interval]))"),
            counter: true,
            // The duration of a call is that of its server span.
            exemplars: name.ends_with("_latency_bucket") || name.ends_with("_server_seconds_bucket"),
        };
        let spans = "service, span_name, span_kind, status_code";
        let calls = "client, server, connection_type";
        let spans_by = format!("{spans}, le");
        let calls_by = format!("{calls}, le");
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
