//! Sends OTLP requests as an exporter does.

use crate::process::TEST_TIMEOUT;

/// The outcome of one export attempt.
pub(super) enum ExportOutcome {
    Stored,
    RetryLater,
    /// There was no response, or it had an error status.
    Failed(String),
}

pub(super) fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(TEST_TIMEOUT))
        .build()
        .new_agent()
}

pub(super) fn post(agent: &ureq::Agent, url: &str, body: &[u8]) -> ExportOutcome {
    match try_post(agent, url, body) {
        ExportOutcome::Failed(reason) if reason.starts_with("status") => panic!("{reason}"),
        reply => reply,
    }
}

/// Sends a request once. As for an exporter, any status other than 200 and 429 is a failed attempt.
pub(super) fn try_post(agent: &ureq::Agent, url: &str, body: &[u8]) -> ExportOutcome {
    let request = agent.post(format!("{url}/v1/traces"));
    match request.header("Content-Type", "application/x-protobuf").send(body) {
        Ok(mut response) => match response.status().as_u16() {
            200 => ExportOutcome::Stored,
            429 => ExportOutcome::RetryLater,
            status => {
                let body = response.body_mut().read_to_string().unwrap_or_default();
                ExportOutcome::Failed(format!("status {status}: {body}"))
            }
        },
        Err(error) => ExportOutcome::Failed(error.to_string()),
    }
}
