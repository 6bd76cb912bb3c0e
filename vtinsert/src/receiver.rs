//! The way of every request, whatever protocol it came by: wait for a place, make a message of good spans, hand it to the
//! sink, tell of the others.

use crate::admission::{Admission, Reservation};
use crate::body::{self, BodyLimits};
use crate::config::{InsertConfig, TimeWindow};
use crate::decompress::Encoding;
use crate::delivery::{Delivery, Format, Prepared};
use crate::error::InsertError;
use crate::failure_log::FailureLog;
use crate::intake::Intake;
use crate::loss_log::LossLog;
use crate::masking::Masks;
use crate::metrics::{self, DropMetrics, ProtocolMetrics};
use crate::otlp;
use crate::otlp::validate::{Reason, SpanLimits, Validator};
use crate::report::Report;
use axum::Router;
use axum::body::Body;
use axum::http::header::{CONTENT_ENCODING, HeaderValue};
use axum::http::{Extensions, StatusCode, request};
use common::contract::{BatchWrite, SpanSink, WriteError};
use common::http::{GrpcServices, Lifecycle, Peer};
use common::ids::TenantId;
use common::reload::Reloaded;
use common::rpc_status::Refused;
use common::telemetry::Seldom;
use common::tenancy::{Quotas, tenant_of};
use common::time::UnixNanos;
use common::today::Now;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

/// Takes requests of all protocols and hands their spans to one sink.
pub struct Receiver {
    sink: Arc<dyn SpanSink>,
    window: Box<dyn Fn(TenantId) -> Intake + Send + Sync>,
    /// Senders that were told lately that their oldest days make room
    warned: Seldom,
    limits: SpanLimits,
    body_limits: BodyLimits,
    admission: Admission,
    quotas: Option<Arc<Quotas>>,
    masks: Option<Reloaded<Masks>>,
    drops: DropMetrics,
    losses: LossLog,
    failures: FailureLog,
    observer: OnceLock<Observer>,
}

/// Looks at the OTLP of a stored request of a tenant.
type Observer = Box<dyn Fn(TenantId, &[u8]) + Send + Sync>;

impl Receiver {
    /// Spans must start within `window` of the wall clock. Metrics go to the recorder installed at this time.
    pub fn new(config: InsertConfig, window: TimeWindow, sink: Arc<dyn SpanSink>) -> Arc<Self> {
        let around = move |_| Intake::new(window, Now::of(UnixNanos::now(), None), 0, None);
        Self::with_window(config, around, sink, None, None)
    }

    /// The same with a window that is asked for with each request: which spans of its tenant are taken now. And with limits of
    /// tenants and rules for masking, if given.
    pub fn with_window(
        config: InsertConfig,
        window: impl Fn(TenantId) -> Intake + Send + Sync + 'static,
        sink: Arc<dyn SpanSink>,
        quotas: Option<Arc<Quotas>>,
        masks: Option<Reloaded<Masks>>,
    ) -> Arc<Self> {
        metrics::describe();
        let requests = usize::try_from(config.insert_max_concurrent).unwrap_or(usize::MAX);
        Arc::new(Self {
            sink,
            window: Box::new(window),
            warned: Seldom::default(),
            limits: SpanLimits {
                max_attributes: usize::try_from(config.insert_max_attributes).unwrap_or(usize::MAX),
                max_value_depth: usize::from(config.insert_max_value_depth),
                max_key_length: config.insert_max_key_length.as_usize(),
            },
            body_limits: BodyLimits {
                size: config.insert_max_request_size,
                time: config.insert_read_timeout,
            },
            admission: Admission::new(
                requests,
                config.memory(),
                config.insert_max_queue_duration.as_duration(),
            ),
            quotas,
            masks,
            drops: DropMetrics::new(),
            losses: LossLog::default(),
            failures: FailureLog::default(),
            observer: OnceLock::new(),
        })
    }

    /// Has `look` see the OTLP of each request that is stored, with its tenant. There is one observer, the first.
    pub(crate) fn observe(&self, look: impl Fn(TenantId, &[u8]) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Box::new(look));
    }

    /// OTLP over HTTP and gRPC, for any listener: exporters are often given the port of the other protocol.
    pub async fn routes(self: &Arc<Self>, lifecycle: &Lifecycle) -> Router {
        self.routes_with(GrpcServices::default(), lifecycle).await
    }

    /// The same beside the services of others.
    pub async fn routes_with(self: &Arc<Self>, others: GrpcServices, lifecycle: &Lifecycle) -> Router {
        let calls = others.with(otlp::grpc::TraceService::new(self.clone()));
        let calls = calls.with(otlp::grpc::LogsService::new(self.clone()));
        otlp::http::router(self).merge(calls.into_router(lifecycle).await)
    }

    pub(crate) fn body_limits(&self) -> BodyLimits {
        self.body_limits
    }

    pub(crate) fn reservation(&self) -> Reservation {
        self.admission.reservation()
    }

    /// Logs why nothing of a request was stored, whose `extensions` tell where it came from.
    pub(crate) fn log(&self, extensions: &Extensions, path: &str, error: &InsertError) {
        if !error.is_loss() {
            return;
        }
        let refused = error.refused();
        if refused.is_for_good() {
            self.losses.refused(Peer::of(extensions), path, error);
        } else if refused.http == StatusCode::SERVICE_UNAVAILABLE {
            self.failures.not_stored(path, error);
        } else {
            self.losses.postponed(Peer::of(extensions), path, error);
        }
    }

    /// Logs that spans were sent to a path where none are taken.
    pub(crate) fn log_misdirected(&self, extensions: &Extensions, path: &str, refused: &Refused) {
        self.losses.misdirected(Peer::of(extensions), path, &refused.message);
    }

    /// Logs why spans are lost whose `sender` waits for no answer, and will not send them again.
    pub(crate) fn log_loss(&self, sender: SocketAddr, path: &str, error: &InsertError) {
        self.losses.refused(Some(sender), path, error);
    }

    /// Reads the body of a request over HTTP, and stores its good spans.
    pub(crate) async fn take(
        &self,
        format: Format,
        head: &request::Parts,
        body: Pin<&mut Body>,
        counts: &ProtocolMetrics,
    ) -> Result<Report, InsertError> {
        counts.request();
        let tenant = tenant_of(&head.headers)?;
        let encoding = Encoding::from_header(head.headers.get(CONTENT_ENCODING).map(HeaderValue::as_bytes))?;
        let mut memory = self.reservation();
        let body = body::read(body, self.body_limits, &mut memory).await?;
        let delivery = Delivery {
            tenant,
            sender: Peer::of(&head.extensions),
            format,
            encoding,
            body,
            memory,
        };
        self.deliver(delivery, counts).await
    }

    /// Stores the good spans of a request; the bad ones are told of in the answer and in the log.
    pub(crate) async fn deliver(&self, delivery: Delivery, counts: &ProtocolMetrics) -> Result<Report, InsertError> {
        let (tenant, sender) = (delivery.tenant, delivery.sender);
        if let Some(quotas) = &self.quotas {
            quotas.may_write(tenant)?;
        }
        let _slot = self.admission.slot().await?;
        let intake = self.intake(tenant)?;
        let validator = Validator::new(self.limits, intake.starts);
        let limit = self.body_limits.size;
        let masks = self.masks.as_ref().map(Reloaded::load_full);
        let Prepared {
            otlp,
            spans,
            mut report,
            request_id,
            masked,
            bytes,
            memory,
        } = if delivery.is_small() {
            delivery.prepare(&validator, masks.as_deref(), limit)?
        } else {
            let masks = masks.clone();
            tokio::task::spawn_blocking(move || delivery.prepare(&validator, masks.as_deref(), limit))
                .await
                .map_err(|error| WriteError::Unavailable(error.to_string()))??
        };
        if let Some(quotas) = &self.quotas {
            quotas.wrote(tenant, spans, bytes);
        }
        let is_of_spans = report.other_logs.is_none();
        if spans > 0 {
            if !is_of_spans {
                self.sink.ready_for_carriers().await?;
            }
            let observer = self.observer.get().filter(|_| is_of_spans);
            let observed = observer.map(|look| (look, otlp.clone()));
            let batch = BatchWrite {
                tenant,
                request_id,
                otlp,
            };
            self.sink.write(batch).await?;
            if let Some((look, otlp)) = observed {
                look(tenant, &otlp);
            }
        }
        drop(memory);
        counts.ingested(if is_of_spans { spans } else { 0 }, bytes);
        if let Some(masks) = masks {
            masks.count(&masked);
        }
        if intake.is_cut_by_closing {
            report.rejections.rename(Reason::StartTooOld, Reason::DayClosed);
        }
        report.warning = self.warning(&intake, &report, tenant, sender);
        if !is_of_spans {
            metrics::count_events(spans, report.rejections.total());
        } else if !report.is_whole() {
            self.drops.add(&report.rejections);
        }
        // Other logs are no loss.
        if report.rejections.total() > 0 || !report.left_out.is_empty() {
            self.losses.incomplete(sender, &report);
        }
        Ok(report)
    }

    /// Which spans of a tenant are taken now, unless it has used up its quota.
    fn intake(&self, tenant: TenantId) -> Result<Intake, InsertError> {
        let intake = (self.window)(tenant);
        let Some(quota) = intake.full_quota() else {
            return Ok(intake);
        };
        metrics::over_quota(tenant);
        Err(InsertError::OverQuota(quota))
    }

    /// What a sender is told of its tenant's days. Collectors log each warning, so one that costs no span comes once a minute.
    fn warning(
        &self,
        intake: &Intake,
        report: &Report,
        tenant: TenantId,
        sender: Option<SocketAddr>,
    ) -> Option<String> {
        if report.rejections.has(Reason::StartTooOld) || report.rejections.has(Reason::DayClosed) {
            return intake.of_first_day();
        }
        let warning = intake.of_dropped_days()?;
        let is_due = self.warned.is_due((tenant, sender.map(|sender| sender.ip())));
        is_due.then_some(warning)
    }
}
