//! The log of a program. A thread of its own writes it, so that a disk that is full or hangs stops no request.

use super::entry::{Action, Entry, Origin, RequestHead, cut};
use super::output::Output;
use super::proxies::{self, Network};
use super::repeats::{PERIOD, Repeats};
use super::trail::Trail;
use crate::telemetry::Seldom;
use axum::extract::Request;
use axum::http::header::USER_AGENT;
use axum::response::Response;
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Lines that wait for the disk. Further ones are lost.
const QUEUE: usize = 4_096;
/// How long an answer waits for its line. Whoever has an answer finds the line, also if the process is killed then.
const PATIENCE: Duration = Duration::from_secs(2);

/// An audit log. Cheap to clone.
#[derive(Clone)]
pub struct Audit {
    jobs: SyncSender<(Job, oneshot::Sender<()>)>,
    repeats: Arc<Mutex<Repeats>>,
    proxies: Arc<[Network]>,
}

enum Job {
    Write(Box<Entry>),
    EndPeriod,
}

/// A request under way. If it is dropped, its client has left.
pub(crate) struct Watched {
    audit: Audit,
    trail: Trail,
    request: Option<RequestHead>,
}

struct Writer {
    output: Output,
    origin: Origin,
    repeats: Arc<Mutex<Repeats>>,
    failures: Seldom,
}

impl Audit {
    pub(super) fn start(output: Output, proxies: Vec<Network>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel(QUEUE);
        let repeats = Arc::<Mutex<Repeats>>::default();
        let writer = Writer {
            output,
            origin: Origin::of_this_process(),
            repeats: repeats.clone(),
            failures: Seldom::default(),
        };
        let thread = std::thread::Builder::new().name("audit".to_owned());
        thread.spawn(move || writer.run(&queue))?;
        Ok(Self {
            jobs,
            repeats,
            proxies: proxies.into(),
        })
    }

    /// Gives `request` its [`Trail`]. `peer` is the other end of its connection.
    pub(crate) fn watch(&self, request: &mut Request, peer: Option<IpAddr>) -> Watched {
        let (trail, peer) = (Trail::kept(), peer.map(|peer| peer.to_canonical()));
        request.extensions_mut().insert(trail.clone());
        let user_agent = request.headers().get(USER_AGENT);
        let head = RequestHead {
            method: cut(request.method().as_str()),
            path: cut(request.uri().path()),
            user_agent: user_agent.map(|agent| cut(&String::from_utf8_lossy(agent.as_bytes()))),
            peer,
            client: peer.and_then(|peer| proxies::client(&self.proxies, peer, request.headers())),
        };
        Watched {
            audit: self.clone(),
            trail,
            request: Some(head),
        }
    }

    /// Writes what was only counted so far. For the end of the program.
    pub async fn flush(&self) {
        wait(self.hand_over(Job::EndPeriod)).await;
    }

    /// What tells when the job is done, unless there is no room for it.
    fn hand_over(&self, job: Job) -> Option<oneshot::Receiver<()>> {
        let (done, when_done) = oneshot::channel();
        if self.jobs.try_send((job, done)).is_err() {
            count_lost();
            return None;
        }
        Some(when_done)
    }
}

impl Watched {
    /// Writes the request's line, if it has one.
    pub(crate) async fn answered(mut self, answer: Response) -> Response {
        let written = self.end(Some(&answer));
        wait(written).await;
        answer
    }

    fn end(&mut self, answer: Option<&Response>) -> Option<oneshot::Receiver<()>> {
        let entry = self.trail.entry(self.request.take()?, answer)?;
        let entry = self.audit.repeats.lock().admit(entry)?;
        self.audit.hand_over(Job::Write(Box::new(entry)))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        drop(self.end(None));
    }
}

async fn wait(done: Option<oneshot::Receiver<()>>) {
    if let Some(done) = done {
        // The line stays in the queue if the time is over.
        let _ = tokio::time::timeout(PATIENCE, done).await;
    }
}

fn count_lost() {
    metrics::counter!("vt_audit_lost_total").increment(1);
}

impl Writer {
    fn run(mut self, queue: &Receiver<(Job, oneshot::Sender<()>)>) {
        let mut began = Instant::now();
        loop {
            match queue.recv_timeout(PERIOD.saturating_sub(began.elapsed())) {
                Ok((job, done)) => {
                    match job {
                        Job::Write(entry) => self.write(&entry),
                        Job::EndPeriod => self.end_period(),
                    }
                    // Nobody may be waiting.
                    let _ = done.send(());
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if began.elapsed() >= PERIOD {
                self.end_period();
                began = Instant::now();
            }
        }
    }

    fn end_period(&mut self) {
        let repeats = std::mem::take(&mut *self.repeats.lock());
        for entry in repeats.into_counts() {
            self.write(&entry);
        }
    }

    fn write(&mut self, entry: &Entry) {
        let is_order = matches!(entry.action, Action::Order(_));
        if let Err(error) = self.output.write(&entry.line(&self.origin), is_order) {
            count_lost();
            if self.failures.is_due(error.kind()) {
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
    async fn an_order_whose_client_leaves_is_logged_and_a_question_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit");
        let audit = Audit::start(Output::open(&path).unwrap(), Vec::new()).unwrap();
        for is_order in [false, true] {
            let mut request = Request::post("/cluster/drain?x=1").body(Body::empty()).unwrap();
            let _watched = audit.watch(&mut request, None);
            if is_order {
                Trail::of(request.extensions()).order("cluster-drain".into());
            }
        }
        audit.hand_over(Job::EndPeriod).unwrap().await.unwrap();
        let line: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        assert_eq!(line["event"]["action"], "cluster-drain");
        assert_eq!(line["event"]["outcome"], "unknown");
        assert_eq!(line["url"]["path"], "/cluster/drain");
    }
}
