//! Sends OTLP requests as an exporter does.

use common_server::http_client::root_cause;
use reqwest::blocking::Client;

/// The outcome of one export attempt.
pub(super) enum ExportOutcome {
    Stored,
    RetryLater,
    /// There was no response, or it had an error status.
    Failed(String),
}

pub(super) fn post(client: &Client, url: &str, body: &[u8]) -> ExportOutcome {
    match try_post(client, url, body) {
        ExportOutcome::Failed(reason) if reason.starts_with("status") => panic!("{reason}"),
        reply => reply,
    }
}

/// Sends a request once. As for an exporter, any status other than 200 and 429 is a failed attempt.
pub(super) fn try_post(client: &Client, url: &str, body: &[u8]) -> ExportOutcome {
    let request = client.post(format!("{url}/v1/traces"));
    match request
        .header("Content-Type", "application/x-protobuf")
        .body(body.to_vec())
        .send()
    {
        Ok(response) => match response.status().as_u16() {
            200 => ExportOutcome::Stored,
            429 => ExportOutcome::RetryLater,
            status => {
                let body = response.text().unwrap_or_default();
                ExportOutcome::Failed(format!("status {status}: {body}"))
            }
        },
        Err(error) => ExportOutcome::Failed(root_cause(&error)),
    }
}
