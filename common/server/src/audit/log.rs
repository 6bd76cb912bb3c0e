//! The audit log of a process. A dedicated thread writes it, so that a full or hung disk cannot stall requests.

use super::context::AuditContext;
use super::entry::{AuditAction, AuditEntry, ProcessIdentity, RequestHead, truncate_field};
use super::output::AuditOutput;
use super::proxies;
use super::rate_limit::{AuditRateLimiter, RATE_LIMIT_PERIOD};
use axum::extract::Request;
use axum::http::header::USER_AGENT;
use axum::response::Response;
use common_base::telemetry::LogThrottle;
use ipnet::IpNet;
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum number of entries waiting to be written. Further entries are dropped.
const QUEUE_CAPACITY: usize = 4_096;
/// Maximum time that a response waits for its entry to be written. The wait ensures that a client with a response finds
/// the entry in the log, even if the process is killed right afterward.
const WRITE_WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to the audit log. Cheap to clone.
#[derive(Clone)]
pub struct AuditLog {
    jobs: SyncSender<(AuditJob, oneshot::Sender<()>)>,
    rate_limiter: Arc<Mutex<AuditRateLimiter>>,
    proxies: Arc<[IpNet]>,
}

enum AuditJob {
    Write(Box<AuditEntry>),
    EndPeriod,
}

/// An audited request in flight. If it is dropped before the response, the client has disconnected.
pub(crate) struct AuditedRequest {
    audit: AuditLog,
    context: AuditContext,
    request: Option<RequestHead>,
}

struct AuditWriter {
    output: AuditOutput,
    process: ProcessIdentity,
    rate_limiter: Arc<Mutex<AuditRateLimiter>>,
    failure_throttle: LogThrottle,
}

impl AuditLog {
    pub(super) fn start(output: AuditOutput, proxies: Vec<IpNet>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel(QUEUE_CAPACITY);
        let rate_limiter = Arc::<Mutex<AuditRateLimiter>>::default();
        let writer = AuditWriter {
            output,
            process: ProcessIdentity::current(),
            rate_limiter: rate_limiter.clone(),
            failure_throttle: LogThrottle::default(),
        };
        let thread = std::thread::Builder::new().name("audit".to_owned());
        thread.spawn(move || writer.run(&queue))?;
        Ok(Self {
            jobs,
            rate_limiter,
            proxies: proxies.into(),
        })
    }

    /// Attaches an [`AuditContext`] to `request`. `peer` is the remote address of the connection.
    pub(crate) fn track(&self, request: &mut Request, peer: Option<IpAddr>) -> AuditedRequest {
        let context = AuditContext::enabled();
        let peer = peer.map(|peer| peer.to_canonical());
        request.extensions_mut().insert(context.clone());
        let user_agent = request.headers().get(USER_AGENT);
        let head = RequestHead {
            method: truncate_field(request.method().as_str()),
            path: truncate_field(request.uri().path()),
            user_agent: user_agent.map(|agent| truncate_field(&String::from_utf8_lossy(agent.as_bytes()))),
            peer,
            client: peer.and_then(|peer| proxies::client_address(&self.proxies, peer, request.headers())),
        };
        AuditedRequest {
            audit: self.clone(),
            context,
            request: Some(head),
        }
    }

    /// Writes the summaries of suppressed entries. Call this at shutdown.
    pub async fn flush(&self) {
        wait(self.enqueue(AuditJob::EndPeriod)).await;
    }

    /// Queues a job and returns a receiver that signals its completion, or `None` if the queue is full.
    fn enqueue(&self, job: AuditJob) -> Option<oneshot::Receiver<()>> {
        let (done, when_done) = oneshot::channel();
        if self.jobs.try_send((job, done)).is_err() {
            count_lost();
            return None;
        }
        Some(when_done)
    }
}

impl AuditedRequest {
    /// Writes the request's entry, if it has one.
    pub(crate) async fn finish(mut self, response: Response) -> Response {
        let written = self.enqueue_entry(Some(&response));
        wait(written).await;
        response
    }

    fn enqueue_entry(&mut self, response: Option<&Response>) -> Option<oneshot::Receiver<()>> {
        let entry = self.context.take_entry(self.request.take()?, response)?;
        let entry = self.audit.rate_limiter.lock().admit(entry)?;
        self.audit.enqueue(AuditJob::Write(Box::new(entry)))
    }
}

impl Drop for AuditedRequest {
    fn drop(&mut self) {
        drop(self.enqueue_entry(None));
    }
}

async fn wait(done: Option<oneshot::Receiver<()>>) {
    if let Some(done) = done {
        // After a timeout, the entry stays in the queue.
        let _ = tokio::time::timeout(WRITE_WAIT_TIMEOUT, done).await;
    }
}

fn count_lost() {
    metrics::counter!("vt_audit_lost_total").increment(1);
}

impl AuditWriter {
    fn run(mut self, queue: &Receiver<(AuditJob, oneshot::Sender<()>)>) {
        let mut period_start = Instant::now();
        loop {
            match queue.recv_timeout(RATE_LIMIT_PERIOD.saturating_sub(period_start.elapsed())) {
                Ok((job, done)) => {
                    match job {
                        AuditJob::Write(entry) => self.write(&entry),
                        AuditJob::EndPeriod => self.end_period(),
                    }
                    // The receiver may have been dropped.
                    let _ = done.send(());
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if period_start.elapsed() >= RATE_LIMIT_PERIOD {
                self.end_period();
                period_start = Instant::now();
            }
        }
    }

    fn end_period(&mut self) {
        let rate_limiter = std::mem::take(&mut *self.rate_limiter.lock());
        for entry in rate_limiter.into_summaries() {
            self.write(&entry);
        }
    }

    fn write(&mut self, entry: &AuditEntry) {
        let is_admin_request = matches!(entry.action, AuditAction::Admin(_));
        if let Err(error) = self.output.write(&entry.to_json_line(&self.process), is_admin_request) {
            count_lost();
            if self.failure_throttle.should_log(error.kind()) {
                tracing::error!(%error, "cannot write the audit log: entries are being lost");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use serde_json::Value;

    #[tokio::test]
    async fn abandoned_admin_request_is_logged_but_a_query_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit");
        let audit = AuditLog::start(AuditOutput::open(&path).unwrap(), Vec::new()).unwrap();
        for is_admin_request in [false, true] {
            let mut request = Request::post("/cluster/drain?x=1").body(Body::empty()).unwrap();
            let _tracked = audit.track(&mut request, None);
            if is_admin_request {
                AuditContext::from_extensions(request.extensions()).record_admin_request("cluster-drain".into());
            }
        }
        audit.enqueue(AuditJob::EndPeriod).unwrap().await.unwrap();
        let line: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        assert_eq!(line["event"]["action"], "cluster-drain");
        assert_eq!(line["event"]["outcome"], "unknown");
        assert_eq!(line["url"]["path"], "/cluster/drain");
    }
}
