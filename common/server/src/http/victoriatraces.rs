//! The request parameters and headers that VictoriaTraces documents for all its insert or select routes. Collectors and
//! proxies use some of them to drop or hide data, so none may be ignored by accident.

use axum::http::{HeaderMap, Uri};
use url::form_urlencoded;

/// The routes that a request belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteGroup {
    Insert,
    Logsql,
    OtherQueries,
}

/// A parameter, with the routes that reject it. All others apply it, or return the same result without it.
pub struct RequestOption {
    parameter: &'static str,
    /// The equivalent headers. VictoriaTraces before 0.3.0 has the prefix `VL`.
    headers: &'static [&'static str],
    rejected_by: &'static [RouteGroup],
    /// The values that request nothing, and are accepted everywhere.
    neutral_values: &'static [&'static str],
    replacement: &'static str,
}

/// Applied by `vtinsert::field_edits`.
pub const IGNORE_FIELDS: RequestOption =
    RequestOption::accepted("ignore_fields", &["vt-ignore-fields", "vl-ignore-fields"]);
/// Applied by `vtinsert::field_edits`.
pub const EXTRA_FIELDS: RequestOption =
    RequestOption::accepted("extra_fields", &["vt-extra-fields", "vl-extra-fields"]);
/// Applied by the LogsQL and Prometheus APIs, and by `vtselect::victoriatraces` for the others.
pub const TIMEOUT: RequestOption = RequestOption::accepted("timeout", &[]);

const ALL_QUERIES: &[RouteGroup] = &[RouteGroup::Logsql, RouteGroup::OtherQueries];

const OPTIONS: &[RequestOption] = &[
    IGNORE_FIELDS,
    EXTRA_FIELDS,
    TIMEOUT,
    // Applied by the query runner.
    RequestOption::accepted("allow_partial_response", &[]),
    // Spans can be queried as soon as they are acknowledged.
    RequestOption::accepted("disable_latency_offset", &[]),
    // These describe how log records are stored. They neither drop nor hide any part of a span.
    RequestOption::accepted("_stream_fields", &["vt-stream-fields", "vl-stream-fields"]),
    RequestOption::accepted("_time_field", &["vt-time-field", "vl-time-field"]),
    RequestOption::accepted("_msg_field", &["vt-msg-field", "vl-msg-field"]),
    RequestOption::accepted("decolorize_fields", &["vt-decolorize-fields", "vl-decolorize-fields"]),
    RequestOption {
        parameter: "debug",
        headers: &["vt-debug", "vl-debug"],
        rejected_by: &[RouteGroup::Insert],
        neutral_values: &["0", "false"],
        replacement: "nothing was stored. To inspect spans, use the Collector's debug exporter, or send them to another tenant",
    },
    RequestOption {
        parameter: "hidden_fields_filters",
        headers: &[],
        rejected_by: ALL_QUERIES,
        neutral_values: &["[]"],
        replacement: "unlike VictoriaTraces, vt hides no fields in queries. Mask or drop the attributes when they are ingested (--mask.config)",
    },
    RequestOption::filter("extra_filters", &[RouteGroup::OtherQueries]),
    RequestOption::filter("extra_stream_filters", &[RouteGroup::OtherQueries]),
    // Proxies for VictoriaMetrics restrict the Prometheus API with these.
    RequestOption::filter("extra_filters[]", ALL_QUERIES),
    RequestOption::filter("extra_label", ALL_QUERIES),
];

/// An option that a route cannot apply.
#[derive(Debug, thiserror::Error)]
#[error("{parameter} is not supported on this path: {replacement}")]
pub struct UnsupportedOption {
    parameter: &'static str,
    replacement: &'static str,
}

impl RequestOption {
    const fn accepted(parameter: &'static str, headers: &'static [&'static str]) -> Self {
        Self {
            parameter,
            headers,
            rejected_by: &[],
            neutral_values: &[],
            replacement: "",
        }
    }

    const fn filter(parameter: &'static str, rejected_by: &'static [RouteGroup]) -> Self {
        Self {
            parameter,
            headers: &[],
            rejected_by,
            neutral_values: &["*", "{}"],
            replacement: "to restrict what users see, give each team a tenant. To filter, add the condition to the query",
        }
    }

    /// Returns the non-empty values of the parameter, followed by those of the headers.
    pub fn values(&self, uri: &Uri, headers: &HeaderMap) -> Vec<String> {
        self.values_in(uri.query().unwrap_or_default(), headers)
    }

    fn values_in(&self, parameters: &str, headers: &HeaderMap) -> Vec<String> {
        let parameters = form_urlencoded::parse(parameters.as_bytes()).filter(|(name, _)| name == self.parameter);
        let headers = self.headers.iter().flat_map(|name| headers.get_all(*name));
        parameters
            .map(|(_, value)| value)
            .chain(headers.map(|value| String::from_utf8_lossy(value.as_bytes())))
            .map(|value| value.trim().to_owned())
            .filter(|value| !value.is_empty())
            .collect()
    }
}

/// Checks the options of a request. `parameters` is a query string or a form.
///
/// # Errors
/// Fails if the routes cannot apply an option, and ignoring it would expose data or change the result.
pub fn check_options(routes: RouteGroup, parameters: &str, headers: &HeaderMap) -> Result<(), UnsupportedOption> {
    for option in OPTIONS.iter().filter(|option| option.rejected_by.contains(&routes)) {
        let values = option.values_in(parameters, headers);
        if values
            .iter()
            .any(|value| !option.neutral_values.contains(&value.as_str()))
        {
            return Err(UnsupportedOption {
                parameter: option.parameter,
                replacement: option.replacement,
            });
        }
    }
    Ok(())
}
