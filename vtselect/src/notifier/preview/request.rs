//! The parameters of a preview.

use super::PreviewApiError;
use crate::notifier::config::{AlertSettings, MIN_INTERVAL, NotifierConfig};
use crate::notifier::schedule::{latest_boundary, round_down};
use common_base::config::Period;
use common_model::time::UnixNanos;
use common_plan::query::scalar::TimeRole;
use std::time::Duration;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{ParamError, parse_time_param};

/// Other parameters are rejected, so that neither a misspelled setting nor a filter that a proxy adds is ignored.
const KNOWN_PARAMS: [&str; 7] = [
    "start",
    "end",
    "interval",
    "critical_percent",
    "non_production",
    "all_findings",
    "labels",
];
/// Longer than the notifier allows, for a quick look at a long range.
const MAX_INTERVAL: Duration = Duration::from_secs(3_600);
/// A little more than a week at the default interval.
const MAX_STEPS: u32 = 25_000;

/// A validated request with at least one step.
pub(super) struct PreviewRequest {
    pub(super) settings: AlertSettings,
    pub(super) interval: Duration,
    pub(super) first_step: UnixNanos,
    pub(super) last_step: UnixNanos,
}

impl PreviewRequest {
    pub(super) fn parse(
        params: &UrlParams,
        defaults: &NotifierConfig,
        now: UnixNanos,
    ) -> Result<Self, PreviewApiError> {
        let config = override_flags(params, defaults)?;
        // Links are relative, because the client knows best how it reaches this server.
        let settings = config
            .alert_settings(String::new())
            .map_err(|error| PreviewApiError::bad_request(error.to_string()))?;
        let interval = config.notifier_interval.as_duration();
        if !(MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
            return Err(PreviewApiError::bad_request("interval must be between 1s and 1h"));
        }

        let end = parse_time_param(params, "end", TimeRole::End, now)?.unwrap_or(now);
        let start = parse_time_param(params, "start", TimeRole::Start, now)?
            .ok_or_else(|| ParamError::invalid("start", "is required, such as start=now-1d"))?;
        let first_step = round_down(start, interval).saturating_add(interval);
        // The future has no spans, which would look like an outage.
        let last_step = round_down(end, interval).min(latest_boundary(now, interval));
        if first_step > last_step {
            return Err(PreviewApiError::bad_request(
                "start must be at least one interval before end, and in the past",
            ));
        }
        if first_step.saturating_add(interval * MAX_STEPS) <= last_step {
            return Err(PreviewApiError::bad_request(format!(
                "the range has more than {MAX_STEPS} intervals: use a shorter range or a longer interval"
            )));
        }
        Ok(Self {
            settings,
            interval,
            first_step,
            last_step,
        })
    }
}

fn override_flags(params: &UrlParams, defaults: &NotifierConfig) -> Result<NotifierConfig, ParamError> {
    if let Some(name) = params.names().find(|name| !KNOWN_PARAMS.contains(name)) {
        return Err(ParamError::Unknown {
            name: name.to_owned(),
            known: KNOWN_PARAMS.to_vec(),
        });
    }
    let mut config = defaults.clone();
    if let Some(text) = params.get("interval") {
        config.notifier_interval =
            Period::parse_seconds(text).map_err(|error| ParamError::unparsable("interval", error))?;
    }
    if let Some(text) = params.get("critical_percent") {
        config.notifier_critical_percent = text
            .parse()
            .map_err(|_| ParamError::unexpected("critical_percent", "a number", text))?;
    }
    if let Some(text) = params.get("all_findings") {
        config.notifier_all_findings = text
            .parse()
            .map_err(|_| ParamError::unexpected("all_findings", "true or false", text))?;
    }
    // An empty value clears these flags.
    if let Some(text) = params.all("non_production").next() {
        config.notifier_non_production = text.to_owned();
    }
    if let Some(text) = params.all("labels").next() {
        config.notifier_labels = text.split(',').map(str::to_owned).collect();
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIDNIGHT: u64 = 1_767_225_600;

    fn parse(query: &str) -> Result<PreviewRequest, PreviewApiError> {
        let now = UnixNanos::from_secs(MIDNIGHT + 15);
        PreviewRequest::parse(&UrlParams::parse(Some(query)), &NotifierConfig::default(), now)
    }

    #[test]
    fn steps_are_those_of_the_notifier_and_never_in_the_future() {
        for (query, days) in [("start=now-1d", 1), ("start=now-7d&end=2030-01-01", 7)] {
            let request = parse(query).unwrap();
            assert_eq!(request.first_step, UnixNanos::from_secs(MIDNIGHT - days * 86_400 + 30));
            assert_eq!(request.last_step, UnixNanos::from_secs(MIDNIGHT));
        }
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        for (query, expected) in [
            ("", "start is required"),
            ("start=now", "before end"),
            ("start=now-30d", "longer interval"),
            ("interval=0", "between 1s and 1h"),
            ("critical_percent=NaN", "at most 100"),
            ("non_production=(", "nonProduction"),
            ("all_findings=perhaps", "true or false"),
            ("extra_filters=a", "unknown parameter"),
        ] {
            let message = parse(query).err().unwrap().to_string();
            assert!(message.contains(expected), "{query}: {message}");
        }
    }
}
