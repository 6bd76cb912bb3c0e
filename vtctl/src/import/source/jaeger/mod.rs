//! Reads spans from Jaeger. Version 3 of its HTTP API returns OTLP. Old releases have only version 1, which current
//! ones have dropped.
//!
//! A search returns whole traces. To avoid downloading each once per service, all services are searched at once if the
//! storage allows it, and traces are listed first if the release allows it (`summaries`).

mod summaries;

pub(super) use summaries::ListedTrace;

use super::client::{SourceClient, SourceError};
use super::{Backend, RecentResults, SearchPage, SearchQuery, TraceSource};
use crate::import::format_time;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_trace_file::{TraceFileLimits, TraceFileReader, parse_json};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;

const V3_SEARCH_PATH: &str = "/api/v3/traces";
const V1_SEARCH_PATH: &str = "/api/traces";

pub(super) struct JaegerSource {
    client: SourceClient,
    has_v3: bool,
    /// False once Jaeger has turned out to lack trace summaries.
    has_summaries: Cell<bool>,
    services: BTreeSet<String>,
}

#[derive(Deserialize)]
struct ServiceList {
    #[serde(alias = "data")]
    services: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
struct V1Response {
    data: Option<Box<RawValue>>,
    errors: Option<Vec<Value>>,
}

impl JaegerSource {
    pub(super) async fn connect(client: SourceClient) -> Result<Self, SourceError> {
        let (has_v3, list) = match client.get_json::<ServiceList>("/api/v3/services", &[]).await {
            // Jaeger responds to an unknown path with its UI.
            Err(SourceError::Status { status: 404, .. } | SourceError::InvalidResponse { .. }) => {
                (false, client.get_json("/api/services", &[]).await?)
            }
            list => (true, list?),
        };
        Ok(Self {
            client,
            has_v3,
            has_summaries: Cell::new(has_v3),
            services: list.services.unwrap_or_default(),
        })
    }

    async fn search_v3(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
        self.parse_v3(self.request_v3_search(V3_SEARCH_PATH, query).await)
    }

    async fn request_v3_search(&self, path: &str, query: &SearchQuery<'_>) -> Result<Vec<u8>, SourceError> {
        let limit = query.limit.to_string();
        let params = [
            ("query.service_name", query.service),
            ("query.start_time_min", &format_time(UnixNanos(query.window.start))),
            ("query.start_time_max", &format_time(UnixNanos(query.window.end))),
            // The limit was renamed in Jaeger 2.
            ("query.num_traces", &limit),
            ("query.search_depth", &limit),
            ("query.raw_traces", "true"),
        ];
        self.client.get(path, &params).await
    }

    fn parse_v3(&self, response: Result<Vec<u8>, SourceError>) -> Result<SearchPage, SourceError> {
        let mut page = SearchPage::default();
        let body = match response {
            Err(SourceError::Status {
                status: 404, message, ..
            }) if message.contains("No traces found") => return Ok(page),
            Ok(body) if body.trim_ascii().is_empty() => return Ok(page),
            body => body?,
        };
        // Some releases stream one JSON document per trace.
        let limits = TraceFileLimits {
            max_record_bytes: body.len(),
            max_file_bytes: body.len() as u64,
        };
        let documents = TraceFileReader::new(body.as_slice(), limits);
        for document in documents.map_err(|error| self.client.invalid_response(V3_SEARCH_PATH, &error))? {
            match document {
                Ok(document) => page.parsed.append(document.parsed),
                Err(error) => page.gaps.push(error.to_string()),
            }
        }
        Ok(page)
    }

    async fn search_v1(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
        let params = [
            ("service", query.service),
            ("start", &(query.window.start / 1_000).to_string()),
            ("end", &(query.window.end / 1_000).to_string()),
            ("limit", &query.limit.to_string()),
            ("raw", "true"),
        ];
        let response: V1Response = self.client.get_json(V1_SEARCH_PATH, &params).await?;
        let parsed = response.data.map(|data| parse_json(data.get().as_bytes())).transpose();
        let parsed = parsed.map_err(|error| self.client.invalid_response(V1_SEARCH_PATH, &error))?;
        Ok(SearchPage {
            parsed: parsed.unwrap_or_default(),
            gaps: response.errors.iter().flatten().map(Value::to_string).collect(),
            ..SearchPage::default()
        })
    }
}

impl Backend for JaegerSource {
    const NAME: &'static str = "Jaeger";

    fn client(&self) -> &SourceClient {
        &self.client
    }
}

impl TraceSource for JaegerSource {
    /// Elasticsearch indexes times in milliseconds.
    const RESOLUTION: u64 = 1_000_000;

    fn services(&self) -> Vec<String> {
        self.services.iter().cloned().collect()
    }

    /// Storage that needs a service fails, finds nothing, or finds only the spans without a service. So only a trace
    /// whose spans all have one is proof.
    async fn can_search_all_services(&self, window: Range<u64>) -> bool {
        let query = SearchQuery {
            service: "",
            window,
            limit: 1,
        };
        let is_proof = |page: SearchPage| {
            let spans = &page.parsed.spans;
            !spans.is_empty() && spans.iter().all(|span| !span.service_name().is_empty())
        };
        self.has_v3 && self.search_v3(&query).await.is_ok_and(is_proof)
    }

    async fn search(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
        if self.has_summaries.get()
            && let Some(page) = self.list_traces(query).await?
        {
            return Ok(page);
        }
        let mut page = if self.has_v3 {
            self.search_v3(query).await?
        } else {
            self.search_v1(query).await?
        };
        let traces: BTreeSet<_> = page.parsed.spans.iter().map(|span| span.trace_id).collect();
        page.results = traces.into_iter().map(|trace| (trace, 0)).collect();
        if query.service.is_empty() {
            return Ok(page);
        }
        // The spans of other services are imported with those services, unless Jaeger does not list them.
        let is_wanted = |span: &Span| {
            let service = span.service_name();
            service == query.service || !self.services.contains(&*service)
        };
        page.parsed.spans.retain(is_wanted);
        let window = query.window.start..=query.window.end;
        let matching = page.parsed.spans.iter().filter(|span| window.contains(&span.start.0));
        page.matching_spans = matching.count();
        Ok(page)
    }

    async fn fetch_spans(
        &self,
        query: &SearchQuery<'_>,
        page: &mut SearchPage,
        fetched: &mut RecentResults,
    ) -> Result<(), SourceError> {
        self.download_listed(query, page, fetched).await
    }
}
