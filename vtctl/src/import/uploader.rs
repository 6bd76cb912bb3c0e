//! Sends spans to `/insert/import` in requests of a suitable size, and retries them while a node is overloaded or
//! restarts.

use super::ImportCommandError;
use crate::connection::NodeHttpClient;
use crate::requests::{self, NodeRequestError};
use crate::tenant::{TenantRef, describe_tenant};
use common_base::error_code::ErrorCode;
use common_model::ids::TenantId;
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin, protobuf, resource_spans_json};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_server::reverse_proxy::MAX_SPLIT_BODY_BYTES;
use hyper::Method;
use serde::Deserialize;
use std::time::Duration;

const IMPORT_PATH: &str = "/insert/import";

/// Number of typical spans that fill a request.
pub(super) const SPANS_PER_REQUEST: usize = 2_000;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of retries of one request. The backoff grows by one second each time.
const MAX_RETRIES: u64 = 15;
/// Time for an insert node to learn of a `vtctl reopen` that ran just before the import.
const REOPEN_DELAY: Duration = Duration::from_secs(1);

/// The response to `GET /insert/import`.
#[derive(Deserialize, Default)]
struct ImportLimits {
    /// Nodes of 0.7.0 omit it.
    tenant: Option<String>,
    retention_start: UnixNanos,
    writable_start: UnixNanos,
    cold_end: UnixNanos,
    keeps_weights: bool,
    max_request_bytes: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OtlpResponse {
    partial_success: Option<PartialSuccess>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PartialSuccess {
    /// A number in a string, as in all OTLP/JSON.
    rejected_spans: String,
    error_message: String,
}

/// What the node reported about the spans of one upload.
#[derive(Default)]
pub(super) struct UploadReport {
    pub(super) rejected: u64,
    pub(super) rejections: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) struct SpanUploader<'a> {
    client: &'a NodeHttpClient,
    /// The node that responded last comes first.
    addrs: Vec<String>,
    limits: ImportLimits,
    /// Includes the number by which nodes tell a retry from another import of the same spans.
    path: String,
    has_reopened_cold_partitions: bool,
    has_sent_cold_spans: bool,
}

impl<'a> SpanUploader<'a> {
    /// [`Self::select_tenant`] must precede the first upload.
    pub(super) fn new(client: &'a NodeHttpClient, addrs: &[String], started_at: UnixNanos) -> Self {
        Self {
            client,
            addrs: addrs.to_vec(),
            limits: ImportLimits::default(),
            path: format!("{IMPORT_PATH}?run={}", started_at.0),
            has_reopened_cold_partitions: false,
            has_sent_cold_spans: false,
        }
    }

    /// Sets the tenant of all further requests, and asks a node which spans it accepts. `None` is the user's default.
    pub(super) async fn select_tenant(&mut self, tenant: Option<TenantId>) -> Result<(), ImportCommandError> {
        self.client.set_tenant(tenant.map(TenantRef::Id));
        let limits: ImportLimits = match requests::get(self.client, &self.addrs, IMPORT_PATH).await {
            Err(error @ NodeRequestError::Rejected { status: 404, .. }) => Err(ImportCommandError::WrongNode(error)),
            response => Ok(serde_json::from_str(&response?)?),
        }?;
        let requested = tenant.map(|id| id.to_string());
        if let Some((requested, selected)) = requested.clone().zip(limits.tenant.clone())
            && requested != selected
        {
            return Err(ImportCommandError::TenantReplaced { requested, selected });
        }
        self.has_reopened_cold_partitions |= limits.writable_start < limits.cold_end;
        self.limits = ImportLimits {
            tenant: requested.or(limits.tenant),
            ..limits
        };
        Ok(())
    }

    pub(super) fn describe_tenant(&self) -> String {
        describe_tenant(self.limits.tenant.as_deref())
    }

    /// Returns the earliest start time that the retention allows.
    pub(super) fn retention_start(&self) -> UnixNanos {
        self.limits.retention_start
    }

    /// True if partitions in the bucket accept spans.
    pub(super) fn has_reopened_cold_partitions(&self) -> bool {
        self.has_reopened_cold_partitions
    }

    /// True if spans were sent to such partitions.
    pub(super) fn has_sent_cold_spans(&self) -> bool {
        self.has_sent_cold_spans
    }

    /// True if some partitions are read-only, or if weights are not allowed.
    pub(super) fn has_restrictions(&self) -> bool {
        self.limits.writable_start > self.limits.retention_start || !self.limits.keeps_weights
    }

    /// Fails if a span with this start time is within the retention, but its partition is read-only.
    pub(super) fn check_writable(&self, start: UnixNanos) -> Result<(), ImportCommandError> {
        if !(self.limits.retention_start..self.limits.writable_start).contains(&start) {
            return Ok(());
        }
        Err(ImportCommandError::ReadOnly {
            oldest: start.day(),
            writable: self.limits.writable_start.day(),
        })
    }

    /// Like [`Self::check_writable`], but asks the node a second time before it fails.
    pub(super) async fn wait_until_writable(&mut self, start: UnixNanos) -> Result<(), ImportCommandError> {
        if self.check_writable(start).is_err() {
            tokio::time::sleep(REOPEN_DELAY).await;
            self.limits = serde_json::from_str(&self.send(Method::GET, "").await?)?;
        }
        self.check_writable(start)
    }

    /// Fails if the node would remove the span's weight.
    pub(super) fn check_weight(&self, span: &Span) -> Result<(), ImportCommandError> {
        if !self.limits.keeps_weights && span.weight() > 1 {
            return Err(ImportCommandError::WeightsNotAllowed);
        }
        Ok(())
    }

    /// Fails if an operator must act before these spans can be imported.
    fn check_spans(&self, spans: &[Span]) -> Result<(), ImportCommandError> {
        spans.iter().try_for_each(|span| self.check_weight(span))?;
        let starts = spans.iter().map(|span| span.start);
        let oldest = starts.filter(|start| *start >= self.limits.retention_start).min();
        oldest.map_or(Ok(()), |start| self.check_writable(start))
    }

    /// Returns when a node has acknowledged or rejected every span.
    pub(super) async fn upload(&mut self, spans: &[Span]) -> Result<UploadReport, ImportCommandError> {
        self.check_spans(spans)?;
        let cold_range = self.limits.writable_start..self.limits.cold_end;
        self.has_sent_cold_spans |= spans.iter().any(|span| cold_range.contains(&span.start));
        let mut report = UploadReport::default();
        let mut pending: Vec<&[Span]> = spans.chunks(SPANS_PER_REQUEST).rev().collect();
        while let Some(part) = pending.pop() {
            let (first, second) = part.split_at(part.len() / 2);
            let body = match resource_spans_json(&protobuf(group_by_origin(part)), OtlpJsonStyle::Otlp) {
                Ok(list) => format!("{{\"resourceSpans\":{list}}}"),
                Err(error) if part.len() == 1 => {
                    report.reject_span(part, &error);
                    continue;
                }
                Err(_) => {
                    pending.extend([second, first]);
                    continue;
                }
            };
            if part.len() > 1 && body.len() > MAX_SPLIT_BODY_BYTES.min(self.limits.max_request_bytes) {
                pending.extend([second, first]);
            } else if body.len() > self.limits.max_request_bytes {
                report.reject_span(part, &"it is larger than --opentelemetry.traces.maxRequestSize");
            } else {
                match self.send(Method::POST, &body).await {
                    Ok(response) => report.add_response(&response)?,
                    // A proxy may have a lower limit than the node.
                    Err(NodeRequestError::Rejected { status: 413, .. }) if part.len() > 1 => {
                        self.limits.max_request_bytes = self.limits.max_request_bytes.min(body.len() - 1);
                        pending.push(part);
                    }
                    Err(error @ NodeRequestError::Rejected { status: 413, .. }) => report.reject_span(part, &error),
                    Err(error) => return Err(error.into()),
                }
            }
        }
        if report.rejected > 0 {
            // Partitions may have become read-only. The import must then stop, so that it can resume at this point.
            self.limits = serde_json::from_str(&self.send(Method::GET, "").await?)?;
            self.check_spans(spans)?;
        }
        Ok(report)
    }

    /// Sends a request until it succeeds or is rejected for good, trying the nodes in turn.
    async fn send(&mut self, method: Method, body: &str) -> Result<String, NodeRequestError> {
        let mut failures = 0;
        loop {
            let addr = self.addrs.first().ok_or(NodeRequestError::NoAddress)?;
            match requests::send(self.client, addr, method.clone(), &self.path, body, REQUEST_TIMEOUT).await {
                // `--addr` also lists a select node, for the comparison.
                Err(NodeRequestError::Rejected {
                    code: Some(ErrorCode::UnknownPath),
                    ..
                }) if self.addrs.len() > 1 => {
                    self.addrs.remove(0);
                }
                Err(error) if is_transient(&error) && failures < MAX_RETRIES => {
                    failures += 1;
                    super::session::print(&format!("{error}. Retrying in {failures}s"));
                    self.addrs.rotate_left(1);
                    tokio::time::sleep(Duration::from_secs(failures)).await;
                }
                result => return result,
            }
        }
    }
}

fn is_transient(error: &NodeRequestError) -> bool {
    match error {
        NodeRequestError::Rejected { status, .. } => matches!(status, 429 | 502..=504),
        _ => true,
    }
}

impl UploadReport {
    fn reject_span(&mut self, part: &[Span], reason: &dyn std::fmt::Display) {
        for span in part {
            self.rejected += 1;
            let message = format!("span {} of trace {}: {reason}", span.span_id, span.trace_id);
            self.rejections.push(message);
        }
    }

    fn add_response(&mut self, response: &str) -> Result<(), serde_json::Error> {
        let Some(partial) = serde_json::from_str::<OtlpResponse>(response)?.partial_success else {
            return Ok(());
        };
        match serde_json::from_str::<u64>(&partial.rejected_spans)? {
            0 => self.warnings.push(partial.error_message),
            rejected => {
                self.rejected += rejected;
                self.rejections.push(partial.error_message);
            }
        }
        Ok(())
    }
}
