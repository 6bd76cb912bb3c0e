//! Reads spans from VictoriaTraces as LogsQL rows. Its Jaeger API would lose nanoseconds, and lists only the services
//! that were active recently.

mod counts;
mod row;
mod typed_values;

use super::client::{SourceClient, SourceError};
use super::{Backend, SearchPage, SearchQuery, TraceSource, span_key};
use crate::import::format_time;
use crate::import::session::print;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use row::{Row, read_span, row_tenant};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::ops::Range;

const QUERY_PATH: &str = "/select/logsql/query";

pub(super) struct VictoriaTracesSource(pub(super) SourceClient);

#[derive(Deserialize)]
struct ListedTenant {
    account_id: u32,
    project_id: u32,
}

impl VictoriaTracesSource {
    /// Returns the tenants that have spans in the window. If the backend does not list them, that is the one tenant
    /// that it responds for.
    pub(super) async fn list_tenants(&self, window: &Range<u64>) -> Result<BTreeSet<TenantId>, SourceError> {
        let [start, end] = [window.start, window.end].map(|time| format_time(UnixNanos(time)));
        let params = [("start", start.as_str()), ("end", end.as_str())];
        match self
            .0
            .get_json::<Vec<ListedTenant>>("/select/tenant_ids", &params)
            .await
        {
            Ok(listed) => {
                let id = |tenant: ListedTenant| TenantId::new(tenant.account_id, tenant.project_id);
                Ok(listed.into_iter().map(id).collect())
            }
            Err(error) if is_list_withheld(&error) => {
                let rows: Vec<Row> = self.query(&format!("{} | limit 1", span_filter(window))).await?;
                let tenant = rows.first().and_then(row_tenant).unwrap_or_default();
                print(&format!(
                    "warning: the source does not list its tenants, so only {tenant} is imported. Import any other \
                     with --tenant. The request for the list failed with: {error}"
                ));
                Ok(BTreeSet::from([tenant]))
            }
            Err(error) => Err(error),
        }
    }

    async fn query<T: DeserializeOwned>(&self, logsql: &str) -> Result<Vec<T>, SourceError> {
        // Since 0.12, queries silently omit the last 30 seconds by default.
        let params = [("query", logsql), ("disable_latency_offset", "true")];
        let body = self.0.get(QUERY_PATH, &params).await?;
        let text = String::from_utf8_lossy(&body);
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        // An error that occurs after the response has begun is appended to it as text.
        let parse =
            |line: &str| serde_json::from_str(line).map_err(|error| self.0.invalid_response(QUERY_PATH, &error));
        lines.map(parse).collect()
    }
}

/// True if the release is too old to list tenants, or if a proxy keeps the list from its clients.
fn is_list_withheld(error: &SourceError) -> bool {
    match error {
        // Unknown paths get this status, but so does a failure of the storage.
        SourceError::Status {
            status: 400, message, ..
        } => !message.contains("cannot obtain"),
        SourceError::Status { status, .. } => matches!(status, 401 | 403..=405),
        SourceError::InvalidResponse { .. } => true,
        _ => false,
    }
}

/// Rows without a span ID belong to the trace index or to the service graph.
fn span_filter(window: &Range<u64>) -> String {
    let [start, end] = [window.start, window.end].map(|time| format_time(UnixNanos(time)));
    format!("_time:[{start}, {end}) span_id:*")
}

impl Backend for VictoriaTracesSource {
    const NAME: &'static str = "VictoriaTraces";

    fn client(&self) -> &SourceClient {
        &self.0
    }
}

impl TraceSource for VictoriaTracesSource {
    const RESOLUTION: u64 = 1_000_000;
    const MAY_SEARCH_BY_END: bool = true;

    async fn search(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
        let logsql = format!("{} | limit {}", span_filter(&query.window), query.limit);
        let mut page = SearchPage::default();
        for row in self.query::<Row>(&logsql).await? {
            // A proxy may replace the tenant of a request.
            if let Some((requested, returned)) = self.0.tenant().zip(row_tenant(&row))
                && requested != returned
            {
                return Err(SourceError::OtherTenant { requested, returned });
            }
            page.parsed.push(read_span(&row));
        }
        page.results = page.parsed.spans.iter().map(span_key).collect();
        Ok(page)
    }
}
