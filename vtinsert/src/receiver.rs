//! The ingest path shared by all protocols: acquire a concurrency permit, build a message of the valid spans, write it
//! to the sink, and report the rejected spans.

use crate::admission::{AdmissionController, RequestMemory};
use crate::body::{self, InsertBodyLimits};
use crate::config::{InsertConfig, RetentionWindow};
use crate::decompress::ContentEncoding;
use crate::error::InsertError;
use crate::failure_log::WriteFailureLog;
use crate::field_edits::FieldEdits;
use crate::ingest_policy::IngestPolicy;
use crate::loss_log::SpanLossLog;
use crate::masking::{MaskerSource, SpanMasker};
use crate::metrics::{self, DroppedSpanMetrics, ProtocolMetrics};
use crate::otlp;
use crate::otlp::validate::{RequestValidator, SpanLimits, SpanRejectReason};
use crate::partition_limit::PartitionLimiter;
use crate::prepare::{PayloadFormat, PreparedRequest, ReceivedRequest};
use crate::recent_rejections::RecentRejections;
use crate::report::IngestReport;
use crate::slices::SliceWriter;
use ::metrics::Counter;
use axum::Router;
use axum::body::Body;
use axum::http::header::{CONTENT_ENCODING, HeaderValue};
use axum::http::{Extensions, StatusCode, request};
use common_base::reload::HotReloaded;
use common_base::telemetry::LogThrottle;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_model::today::CurrentTimeBounds;
use common_plan::contract::{BatchWrite, SpanSink, WriteError};
use common_server::http::{GrpcServices, PeerAddr, ServerLifecycle, count_lost_request, lost_request_counter};
use common_server::rpc::RejectionReport;
use common_server::tenancy::{TenantLimiter, tenant_from_headers};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

/// Accepts requests of all protocols and writes their spans to one sink.
pub struct SpanReceiver {
    sink: Arc<dyn SpanSink>,
    policy_for_tenant: Box<dyn Fn(TenantId) -> IngestPolicy + Send + Sync>,
    /// Throttles the warning that a tenant's oldest partitions are being evicted, per tenant and sender.
    quota_warnings: LogThrottle,
    limits: SpanLimits,
    body_limits: InsertBodyLimits,
    slices: SliceWriter,
    admission: AdmissionController,
    quotas: Option<Arc<TenantLimiter>>,
    masker: MaskerSource,
    new_partitions: PartitionLimiter,
    drop_metrics: DroppedSpanMetrics,
    lost_packets: Counter,
    loss_log: SpanLossLog,
    recent_rejections: Arc<RecentRejections>,
    failure_log: WriteFailureLog,
    observer: OnceLock<StoredRequestObserver>,
}

/// Callback that receives the tenant and the OTLP bytes of each stored request.
type StoredRequestObserver = Box<dyn Fn(TenantId, &[u8]) + Send + Sync>;

impl SpanReceiver {
    /// Creates a receiver that accepts spans starting within `window` of the wall clock. Registers its metrics with the
    /// currently installed recorder.
    pub fn new(config: InsertConfig, window: RetentionWindow, sink: Arc<dyn SpanSink>) -> Arc<Self> {
        let policy_for_tenant =
            move |_| IngestPolicy::new(window, CurrentTimeBounds::new(UnixNanos::now(), None), Date::MIN, None);
        Self::with_policy(config, policy_for_tenant, sink, None, None)
    }

    /// Like `new`, but calls `policy_for_tenant` on each request to determine which spans the tenant may currently
    /// write. Also applies tenant limits, if given. `masker` replaces the default masking rule.
    pub fn with_policy(
        config: InsertConfig,
        policy_for_tenant: impl Fn(TenantId) -> IngestPolicy + Send + Sync + 'static,
        sink: Arc<dyn SpanSink>,
        quotas: Option<Arc<TenantLimiter>>,
        masker: Option<HotReloaded<SpanMasker>>,
    ) -> Arc<Self> {
        metrics::describe();
        Arc::new(Self {
            sink,
            policy_for_tenant: Box::new(policy_for_tenant),
            quota_warnings: LogThrottle::default(),
            limits: SpanLimits {
                max_attributes: usize::try_from(config.insert_max_attributes).unwrap_or(usize::MAX),
                max_value_depth: usize::from(config.insert_max_value_depth),
                max_key_length: config.insert_max_key_length.as_usize(),
            },
            body_limits: InsertBodyLimits {
                max_size: config.insert_max_request_size,
                timeout: config.insert_read_timeout,
            },
            slices: SliceWriter::new(config.max_unsliced_size.as_usize()),
            admission: AdmissionController::new(config.admission_limits()),
            quotas,
            masker: MaskerSource::new(masker),
            new_partitions: PartitionLimiter::new(config.insert_max_new_partitions_per_minute),
            drop_metrics: DroppedSpanMetrics::new(),
            lost_packets: lost_request_counter("udp"),
            loss_log: SpanLossLog::default(),
            recent_rejections: Arc::default(),
            failure_log: WriteFailureLog::default(),
            observer: OnceLock::new(),
        })
    }

    /// Registers a callback for every stored request. Only the first registered observer is kept.
    pub(crate) fn set_observer(&self, callback: impl Fn(TenantId, &[u8]) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Box::new(callback));
    }

    /// Returns the routes for both OTLP/HTTP and OTLP/gRPC. Every listener serves both, because exporters are often
    /// configured with the port of the other protocol.
    pub async fn routes(self: &Arc<Self>, lifecycle: &ServerLifecycle) -> Router {
        self.routes_with(GrpcServices::default(), lifecycle).await
    }

    /// Like `routes`, combined with other gRPC services.
    pub async fn routes_with(self: &Arc<Self>, other_services: GrpcServices, lifecycle: &ServerLifecycle) -> Router {
        let services = other_services.with(otlp::grpc::OtlpTraceService::new(self.clone()));
        let services = services.with(otlp::grpc::OtlpLogsService::new(self.clone()));
        otlp::http::router(self)
            .merge(otlp::import::router(self))
            .merge(services.into_router(lifecycle).await)
    }

    /// Returns the spans that this process has recently rejected, for all tenants.
    pub fn rejection_report(&self) -> RejectionReport {
        self.recent_rejections.report(UnixNanos::now())
    }

    pub(crate) fn recent_rejections(&self) -> Arc<RecentRejections> {
        self.recent_rejections.clone()
    }

    pub(crate) fn body_limits(&self) -> InsertBodyLimits {
        self.body_limits
    }

    pub(crate) fn admission(&self) -> &AdmissionController {
        &self.admission
    }

    pub(crate) fn new_reservation(&self, tenant: TenantId) -> RequestMemory {
        self.admission.new_reservation(tenant)
    }

    /// Logs and counts why a request was rejected as a whole. `extensions` provides the client address.
    pub(crate) fn log_error(&self, extensions: &Extensions, path: &str, error: &InsertError) {
        if !error.is_reportable() {
            return;
        }
        let rejection = error.to_rejection();
        count_lost_request(rejection.http);
        if rejection.is_permanent() {
            self.loss_log
                .log_rejected(PeerAddr::from_extensions(extensions), path, error);
        } else if rejection.http == StatusCode::SERVICE_UNAVAILABLE {
            self.failure_log.log_failure(path, error);
        } else {
            self.loss_log
                .log_retryable(PeerAddr::from_extensions(extensions), path, error);
        }
    }

    /// Logs and counts the loss of spans from a `sender` that gets no response and will not retry.
    pub(crate) fn log_loss(&self, sender: SocketAddr, path: &str, error: &InsertError) {
        self.lost_packets.increment(1);
        self.loss_log.log_rejected(Some(sender), path, error);
    }

    /// Reads the body of an HTTP request and stores its valid spans.
    pub(crate) async fn ingest_http(
        &self,
        format: PayloadFormat,
        head: &request::Parts,
        body: Pin<&mut Body>,
        protocol_metrics: &ProtocolMetrics,
    ) -> Result<IngestReport, InsertError> {
        protocol_metrics.record_request();
        let tenant = tenant_from_headers(&head.headers)?;
        let edits = FieldEdits::from_request(head)?;
        let encoding = ContentEncoding::from_header(head.headers.get(CONTENT_ENCODING).map(HeaderValue::as_bytes))?;
        let sender = PeerAddr::from_extensions(&head.extensions);
        let mut memory = self.admission.new_reservation_for_sender(tenant, &head.headers);
        let body = body::read(body, sender, self.body_limits, &mut memory).await?;
        let received = ReceivedRequest {
            tenant,
            name_claim: head.extensions.get().cloned(),
            sender,
            format,
            encoding,
            body,
            edits,
            memory,
        };
        let request = pin!(self.ingest(received, protocol_metrics));
        self.admission.while_sender_waits(None, request).await
    }

    /// Stores the valid spans of a request. Invalid spans are logged and listed in the returned report.
    pub(crate) async fn ingest(
        &self,
        mut received: ReceivedRequest,
        protocol_metrics: &ProtocolMetrics,
    ) -> Result<IngestReport, InsertError> {
        let tenant = received.tenant;
        let sender = received.sender;
        let name_claim = received.name_claim.take();
        if let Some(quotas) = &self.quotas {
            quotas.check_write(tenant)?;
        }
        let _permit = self.admission.acquire_permit(&received.memory).await?;
        let mut policy = self.ingest_policy(tenant)?;
        let is_import = matches!(received.format, PayloadFormat::Import { .. });
        if !is_import {
            policy = policy.without_cold_partitions();
        }
        let keeps_weights = matches!(
            received.format,
            PayloadFormat::Import {
                keeps_weights: true,
                ..
            }
        );
        let validator = RequestValidator::new(self.limits, policy.start_range).with_weights(keeps_weights);
        let limit = self.body_limits.max_size;
        let masker = self.masker.current();
        let PreparedRequest {
            otlp,
            spans,
            days,
            mut report,
            request_id,
            mask_counts,
            bytes,
            mut memory,
        } = if received.is_small() && !received.memory.is_contended() {
            received.prepare(&validator, &masker, limit)?
        } else {
            let masker = masker.clone();
            received.memory.allow_blocking();
            tokio::task::spawn_blocking(move || received.prepare(&validator, &masker, limit))
                .await
                .map_err(|error| WriteError::Unavailable(error.to_string()))??
        };
        let slices = self.slices.slice_count(otlp.len());
        memory.grow_to(memory_while_writing(otlp.len(), spans, slices)).await?;
        if let Some(quotas) = &self.quotas {
            quotas.record_write(tenant, spans, bytes);
        }
        let is_trace_request = report.other_log_records.is_none();
        if spans > 0 {
            if is_trace_request {
                let today = UnixNanos::now().day();
                self.new_partitions.admit(tenant, &days, today, Instant::now())?;
            }
            if let Some(claim) = name_claim {
                claim.bind().await?;
            }
            // Adaptive sampling must not take imported history for current traffic.
            let observer = self.observer.get().filter(|_| is_trace_request && !is_import);
            let observed = observer.map(|callback| (callback, otlp.clone()));
            let batch = BatchWrite {
                tenant,
                request_id,
                otlp,
            };
            self.slices.write(&*self.sink, batch).await?;
            if let Some((callback, otlp)) = observed {
                callback(tenant, &otlp);
            }
        }
        drop(memory);
        protocol_metrics.record_ingested(if is_trace_request { spans } else { 0 }, bytes);
        masker.record_matches(&mask_counts);
        if policy.is_limited_by_read_only {
            report.reclassify(SpanRejectReason::StartTooOld, SpanRejectReason::ReadOnlyPartition);
        }
        report.warning = self.retention_warning(&policy, &report, tenant, sender);
        if !is_trace_request {
            metrics::record_genai_events(spans, report.rejections.total());
        } else if !report.is_complete() {
            self.drop_metrics.add(&report.rejections);
            self.recent_rejections.record(tenant, &report, UnixNanos::now());
        }
        // Log records other than events do not count as lost data.
        if report.rejections.total() > 0 || !report.skipped_fields.is_empty() {
            self.loss_log.log_partial_success(sender, &report);
        }
        Ok(report)
    }

    /// Returns the tenant's current ingest policy, or an error if its quota is exhausted.
    pub(crate) fn ingest_policy(&self, tenant: TenantId) -> Result<IngestPolicy, InsertError> {
        let policy = (self.policy_for_tenant)(tenant);
        let Some(quota) = policy.exhausted_quota() else {
            return Ok(policy);
        };
        metrics::record_over_quota(tenant);
        Err(InsertError::OverQuota(quota))
    }

    /// Returns a warning about the tenant's retention or quota. Collectors log every warning, so one that involves no
    /// rejected spans is sent only once a minute.
    fn retention_warning(
        &self,
        policy: &IngestPolicy,
        report: &IngestReport,
        tenant: TenantId,
        sender: Option<SocketAddr>,
    ) -> Option<String> {
        if report.rejections.has(SpanRejectReason::StartTooOld)
            || report.rejections.has(SpanRejectReason::ReadOnlyPartition)
        {
            return policy.too_old_warning();
        }
        let warning = policy.quota_eviction_warning()?;
        let is_due = self
            .quota_warnings
            .should_log((tenant, sender.map(|sender| sender.ip())));
        is_due.then_some(warning)
    }
}

/// Estimates the memory of a message while a sink holds its own form of it: a decoded batch, or the parts for the
/// replicas. Either has the bytes of the message again, and a fixed amount per span, for one slice at a time.
fn memory_while_writing(message_bytes: usize, spans: u64, slices: usize) -> usize {
    const BYTES_PER_SPAN: usize = 128;
    let spans = usize::try_from(spans).unwrap_or(usize::MAX);
    let in_sink = spans.saturating_mul(BYTES_PER_SPAN).saturating_add(message_bytes);
    message_bytes.saturating_add(in_sink / slices)
}
