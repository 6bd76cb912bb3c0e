//! Reads spans from Tempo. A search returns only trace IDs, so each trace is fetched separately.

use super::client::{SourceClient, SourceError};
use super::{Backend, CONCURRENT_FETCHES, RecentResults, SearchPage, SearchQuery, TraceSource};
use common_model::ids::TraceId;
use common_trace_file::{ParsedSpans, parse_json};
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use std::cell::Cell;
use std::time::Duration;

const SEARCH_PATH: &str = "/api/search";

/// Since version 3, Tempo silently ends every search this long before now, unless it is configured otherwise.
const DEFAULT_END_CUTOFF: Duration = Duration::from_secs(30);

pub(super) struct TempoSource {
    client: SourceClient,
    /// False once Tempo has turned out to lack version 2 of the trace API.
    has_v2: Cell<bool>,
}

#[derive(Deserialize)]
struct SearchResponse {
    traces: Option<Vec<FoundTrace>>,
    metrics: Option<SearchMetrics>,
}

#[derive(Deserialize)]
struct FoundTrace {
    #[serde(rename = "traceID")]
    trace_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SearchMetrics {
    completed_jobs: Option<u64>,
    total_jobs: Option<u64>,
}

/// The fields that version 2 of the trace API adds to a trace.
#[derive(Deserialize, Default)]
#[serde(default)]
struct TraceStatus {
    status: String,
    message: String,
}

impl TempoSource {
    pub(super) fn new(client: SourceClient) -> Self {
        Self {
            client,
            has_v2: Cell::new(true),
        }
    }

    /// Returns the spans of a trace, and the reason if some may be missing.
    async fn fetch_trace(&self, id: TraceId) -> Result<(ParsedSpans, Option<String>), SourceError> {
        let mut response = self.request_trace(id).await;
        if response.as_ref().is_err_and(SourceError::is_specific_to_trace) {
            response = self.request_trace(id).await;
        }
        let body = match response {
            Err(error) if error.is_specific_to_trace() => return Ok((ParsedSpans::default(), Some(error.to_string()))),
            body => body?,
        };
        let status: TraceStatus = serde_json::from_slice(&body).unwrap_or_default();
        Ok(match parse_json(&body) {
            Ok(parsed) if status.status == "PARTIAL" => (parsed, Some(format!("partial: {}", status.message))),
            Ok(parsed) if parsed.spans.is_empty() => (parsed, Some("Tempo returned no spans".to_owned())),
            Ok(parsed) => (parsed, None),
            Err(error) => (ParsedSpans::default(), Some(error.to_string())),
        })
    }

    /// Requests a trace without a time range, with which Tempo could omit some of its spans.
    async fn request_trace(&self, id: TraceId) -> Result<Vec<u8>, SourceError> {
        if self.has_v2.get() {
            let path = format!("/api/v2/traces/{id}");
            match self.client.get(&path, &[("span_pruning", "false")]).await {
                Err(error) if error.is_not_found() => {}
                response => return response,
            }
        }
        let body = self.client.get(&format!("/api/traces/{id}"), &[]).await?;
        self.has_v2.set(false);
        Ok(body)
    }
}

/// Returns the `query_end_cutoff` of Tempo's configuration, or `None` if the text is something else.
fn configured_end_cutoff(config: &str) -> Option<Duration> {
    match config
        .lines()
        .find_map(|line| line.trim().strip_prefix("query_end_cutoff:"))
    {
        Some(cutoff) => humantime::parse_duration(cutoff.trim()).ok(),
        None => config.contains("query_frontend:").then_some(Duration::ZERO),
    }
}

impl Backend for TempoSource {
    const NAME: &'static str = "Tempo";

    fn client(&self) -> &SourceClient {
        &self.client
    }
}

impl TraceSource for TempoSource {
    const RESOLUTION: u64 = 1_000_000_000;

    async fn search_delay(&self) -> Duration {
        // Gateways often do not expose this route.
        let config = self.client.get_once("/status/config", &[]).await.unwrap_or_default();
        let cutoff = configured_end_cutoff(&String::from_utf8_lossy(&config)).unwrap_or(DEFAULT_END_CUTOFF);
        // The margin is for clocks that differ.
        cutoff.saturating_add(cutoff.min(DEFAULT_END_CUTOFF))
    }

    async fn search(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
        let params = [
            ("q", "{}"),
            ("start", &(query.window.start / Self::RESOLUTION).to_string()),
            ("end", &(query.window.end / Self::RESOLUTION).to_string()),
            ("limit", &query.limit.to_string()),
            ("spss", "1"),
        ];
        let response: SearchResponse = self.client.get_json(SEARCH_PATH, &params).await?;
        let mut page = SearchPage::default();
        for trace in response.traces.into_iter().flatten() {
            let id = trace.trace_id.parse();
            let id = id.map_err(|error| self.client.invalid_response(SEARCH_PATH, &error))?;
            page.results.push((id, 0));
        }
        if let Some(SearchMetrics {
            completed_jobs: Some(completed),
            total_jobs: Some(total),
        }) = response.metrics
            && completed < total
            && page.results.len() < query.limit
        {
            page.gaps
                .push(format!("Tempo completed only {completed} of {total} search jobs"));
        }
        Ok(page)
    }

    async fn fetch_spans(
        &self,
        _query: &SearchQuery<'_>,
        page: &mut SearchPage,
        fetched: &mut RecentResults,
    ) -> Result<(), SourceError> {
        let new_traces = page.results.iter().filter(|key| fetched.insert(**key));
        let requests = new_traces.map(|&(id, _)| async move { (id, self.fetch_trace(id).await) });
        let mut responses = stream::iter(requests).buffered(CONCURRENT_FETCHES);
        while let Some((id, response)) = responses.next().await {
            let (parsed, gap) = response?;
            page.parsed.append(parsed);
            page.gaps.extend(gap.map(|reason| format!("trace {id}: {reason}")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_cutoff_is_read_from_the_configuration() {
        for (config, seconds) in [
            ("query_frontend:\n    query_end_cutoff: 1m30s\n", Some(90)),
            ("query_frontend:\n    max_retries: 2\n", Some(0)),
            ("<html>", None),
        ] {
            assert_eq!(configured_end_cutoff(config), seconds.map(Duration::from_secs));
        }
    }
}
