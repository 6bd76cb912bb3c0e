//! `tail`: new rows as they come, for as long as the client listens. Each round is a query of its tenant, and waits for its
//! turn as one; a round whose turn does not come is left to the next one.
//!
//! A span comes after its end, and storage does not say when it came. So rounds read again what is known, and pass over
//! it: near rounds the newest spans, far rounds also slow and late ones, as often as their cost allows.

use crate::query::QueryRunner;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::contract::CancelOnDrop;
use common::ids::TenantId;
use common::time::UnixNanos;
use futures::{StreamExt as _, stream};
use hashbrown::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::time::{Interval, MissedTickBehavior, interval};
use xxhash_rust::xxh64::xxh64;

use super::super::ast::{FieldTest, Filter, NumberRange, Pipe, Query};
use super::super::exec::{ExecError, Flow, Rows};
use super::super::fields::TIME;
use super::super::run::{Engine, RequestContext};
use super::super::value::{SECOND, parse_rfc3339};
use super::LogsqlApi;
use super::arguments::Call;
use super::error::{ApiError, ErrorForm};
use super::ndjson::Lines;

/// Near rounds read the spans that started within this time.
const NEAR: i64 = 10 * SECOND;
/// Far rounds read the spans that started or ended within this time.
const FAR: i64 = 60 * SECOND;
/// Far rounds do not find spans that took longer than this.
const LONGEST: i64 = 3_600 * SECOND;
/// After a far round, the next one waits for so many times as long as it took.
const FAR_SHARE: u32 = 10;
/// The number of rows that are remembered, which takes some 40 MB.
const MOST_SEEN: usize = 1 << 20;

pub(super) async fn tail(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(&api, request)
        .await
        .unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

async fn respond(api: &LogsqlApi, request: Request) -> Result<Response, ApiError> {
    let call = Call::read(request).await?.into_query_without_range()?;
    if !call.query.can_live_tail() {
        let query = &call.query;
        return Err(ApiError::bad_request(format!(
            "the query [{query}] cannot be used in live tailing: it has a 'time_offset', or a pipe that must read all rows before it \
             returns any"
        )));
    }
    if let Some(pipe) = call.query.pipes.iter().find(|pipe| drops_time(pipe)) {
        return Err(ApiError::bad_request(format!(
            "live tailing needs the field {TIME}, which [{pipe}] drops"
        )));
    }
    let refresh = call.call.duration("refresh_interval", "1s")?.max(SECOND / 1_000);
    let history = call.call.duration("start_offset", "5s")?;
    let delay = call.call.duration("offset", "1s")?;
    let session = api.runner.begin_endless(call.call.tenant, call.asked()?);
    let guard = session.cancel_with_client();
    let context = RequestContext {
        tenant: call.call.tenant,
        now: call.at.saturating_sub(1),
        rate_seconds: None,
    };
    let end = call.call.now.saturating_sub(delay);
    let mut ticks = interval(Duration::from_nanos(refresh.unsigned_abs()));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let tail = Tail {
        runner: api.runner.clone(),
        tenant: call.call.tenant,
        engine: Engine::new(session, Handle::current(), context),
        query: call.query,
        delay,
        history: Some(end.saturating_sub(history)),
        since: i64::MIN,
        next_far: Instant::now(),
        seen: Seen::default(),
    };
    // Compression would hold lines back.
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson")),
        (CONTENT_ENCODING, HeaderValue::from_static("identity")),
    ];
    Ok((StatusCode::OK, headers, Body::from_stream(rounds(tail, ticks, guard))).into_response())
}

/// Whether a pipe is a list of fields that leaves out the time.
fn drops_time(pipe: &Pipe) -> bool {
    matches!(pipe, Pipe::Fields(_) | Pipe::Delete(_)) && !pipe.can_return_last_rows()
}

/// A query that is asked again and again.
struct Tail {
    runner: Arc<QueryRunner>,
    tenant: TenantId,
    engine: Engine,
    query: Query,
    /// How old rows must be to be shown, in nanoseconds
    delay: i64,
    /// For the first round: since when older spans are shown. `None` afterwards
    history: Option<i64>,
    /// Spans that neither started nor ended since then are not read any more
    since: i64,
    /// When the next far round may begin
    next_far: Instant,
    seen: Seen,
}

/// Hashes of the rows that were read, each with the last round that read it.
#[derive(Default)]
struct Seen {
    rows: HashMap<u64, u64>,
    round: u64,
}

impl Seen {
    /// Whether the line is a new one.
    fn add(&mut self, line: &str) -> bool {
        self.rows.insert(xxh64(line.as_bytes(), 0), self.round).is_none()
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= MOST_SEEN
    }

    /// Forgets the rows that this round has not read.
    fn forget_others(&mut self) {
        let round = self.round;
        self.rows.retain(|_, last| *last == round);
    }
}

/// The lines of each round that has some. An error is a line of its own, then the connection breaks.
fn rounds(
    tail: Tail,
    ticks: Interval,
    guard: CancelOnDrop,
) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> {
    stream::unfold(Some(Ok((tail, ticks, guard))), |state| async move {
        let (mut tail, mut ticks, guard) = match state? {
            Ok(running) => running,
            Err(message) => return Some((Err(std::io::Error::other(message)), None)),
        };
        loop {
            ticks.tick().await;
            let Ok(turn) = tail.runner.round(tail.tenant).await else {
                continue;
            };
            let (runner, tenant, limits) = (tail.runner.clone(), tail.tenant, tail.engine.limits().clone());
            let done = runner.pool().done(tenant, &limits, move || {
                let lines = tail.round();
                drop(turn);
                (tail, lines)
            });
            match done.await {
                Ok((next, Ok(lines))) if lines.is_empty() => tail = next,
                Ok((next, Ok(lines))) => return Some((Ok(Bytes::from(lines)), Some(Ok((next, ticks, guard))))),
                Ok((_, Err(error))) => {
                    let line = Bytes::from(format!("{error}\n"));
                    return Some((Ok(line), Some(Err(error.to_string()))));
                }
                Err(error) => return Some((Err(std::io::Error::other(error)), None)),
            }
        }
    })
    .fuse()
}

impl Tail {
    /// The lines that are new since the last round, the earliest first.
    fn round(&mut self) -> Result<String, ExecError> {
        let begun = Instant::now();
        let is_far = self.next_far <= begun;
        let now = i64::try_from(UnixNanos::now().0).unwrap_or(i64::MAX);
        let end = now.saturating_sub(self.delay);
        let back = end.saturating_sub(if is_far { FAR } else { NEAR });
        // The first round also reads spans that it does not show: otherwise the next one would take them for new.
        let history = self.history.take();
        let since = history.map_or(back.max(self.since), |history| history.min(back));
        let start = if is_far { since.saturating_sub(LONGEST) } else { since };
        let mut query = began_or_ended(&self.query, since);
        query.add_time_filter(start, end);
        let mut found = self.unseen(&query, history.unwrap_or(i64::MIN))?;
        if is_far {
            self.next_far = Instant::now() + begun.elapsed() * FAR_SHARE;
        }
        if self.seen.is_full() {
            // More rows than anybody reads. What was not read of them yet is left out, and the next round begins here.
            self.seen = Seen::default();
            self.since = end;
        } else if is_far {
            self.seen.forget_others();
            self.since = since;
        }
        found.sort_by_key(|(time, _)| *time);
        Ok(found.into_iter().map(|(_, line)| line).collect())
    }

    /// The rows that no round has read, with their times; those before `first` are left out, and known from now on.
    fn unseen(&mut self, query: &Query, first: i64) -> Result<Vec<(i64, String)>, ExecError> {
        let mut found = Vec::new();
        let lines = Lines::of(&self.query);
        let seen = &mut self.seen;
        seen.round += 1;
        self.engine.run(query, &mut |rows| {
            for row in 0..rows.len() {
                let time = parse_rfc3339(rows.get(TIME, row));
                let time = time.ok_or_else(|| ExecError::Invalid(format!("live tailing needs the field {TIME}")))?;
                let line = one_line(&lines, &rows, row);
                if seen.add(&line) && time >= first {
                    found.push((time, line));
                }
            }
            Ok(if seen.is_full() { Flow::Enough } else { Flow::More })
        })?;
        Ok(found)
    }
}

/// The query for spans that began or ended since a moment. Those without an end are as old as their start.
fn began_or_ended(query: &Query, since: i64) -> Query {
    let at_least = |field: &str| {
        let range = NumberRange {
            min: since as f64,
            max: f64::INFINITY,
            whole: Some((since, i64::MAX)),
            text: format!(">={since}"),
        };
        Filter::Field(field.to_owned(), FieldTest::Range(range))
    };
    let recent = Filter::or(vec![at_least("start_time_unix_nano"), at_least("end_time_unix_nano")]);
    Query {
        filter: Filter::and(vec![recent, query.filter.clone()]),
        ..query.clone()
    }
}

fn one_line(lines: &Lines, rows: &Rows, row: usize) -> String {
    let mut one = Rows::new(1);
    for column in &rows.columns {
        if let Some(value) = column.values.get(row).filter(|value| !value.is_empty()) {
            one.set(&column.name, vec![value.clone()]);
        }
    }
    let mut line = String::new();
    lines.push(&one, &mut line);
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use axum::body::BodyDataStream;
    use common::contract::{BatchWrite, SpanSink as _};
    use common::ids::{RequestId, SpanId, TraceId};
    use common::memory::MemoryStore;
    use common::otlp::encode::{by_origin, protobuf};
    use common::schedule::WorkPool;
    use common::span::Span;
    use tower::ServiceExt as _;

    /// Stores a span that began so many seconds ago.
    async fn store(store: &MemoryStore, name: &str, began: u64, took: u64) {
        let start = UnixNanos::now().0 - began * 1_000_000_000;
        let span = Span {
            trace_id: TraceId([7; 16]),
            span_id: SpanId([name.len() as u8; 8]),
            name: name.into(),
            start: UnixNanos(start),
            end: UnixNanos(start + took * 1_000_000_000),
            ..Span::default()
        };
        let otlp = protobuf(by_origin(&[span]));
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId::of(TenantId::default(), &otlp),
            otlp: otlp.into(),
        };
        store.write(batch).await.unwrap();
    }

    async fn tail(store: &Arc<MemoryStore>, pipes: &str) -> BodyDataStream {
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(&SelectConfig::default(), store.clone(), pool);
        let uri = format!("/tail?query=*|{pipes}&refresh_interval=1ms&offset=0s");
        let request = Request::get(uri).body(Body::empty()).unwrap();
        let router = LogsqlApi::new(Arc::new(runner)).router();
        router.oneshot(request).await.unwrap().into_body().into_data_stream()
    }

    /// The names in the next lines.
    async fn next(lines: &mut BodyDataStream) -> Vec<String> {
        let part = lines.next().await.unwrap().unwrap();
        let name = |line: &str| {
            serde_json::from_str::<serde_json::Value>(line).unwrap()["name"]
                .as_str()
                .unwrap()
                .to_owned()
        };
        std::str::from_utf8(&part).unwrap().lines().map(name).collect()
    }

    #[tokio::test]
    async fn spans_are_sent_once_however_slow_or_late_they_are() {
        let spans = Arc::new(MemoryStore::new());
        store(&spans, "old", 30, 0).await;
        store(&spans, "first", 1, 0).await;
        let mut lines = tail(&spans, "fields+_time,name").await;
        assert_eq!(next(&mut lines).await, ["first"]);
        for (name, began, took) in [
            ("new", 1, 1),
            ("exported late", 20, 0),
            ("slow", 1_800, 1_799),
            ("newest", 0, 0),
        ] {
            store(&spans, name, began, took).await;
            assert_eq!(next(&mut lines).await, [name]);
        }
    }

    #[tokio::test]
    async fn an_error_is_a_line_and_ends_the_answer() {
        let spans = Arc::new(MemoryStore::new());
        store(&spans, "first", 1, 0).await;
        let mut lines = tail(&spans, "copy+name+_time").await;
        let line = lines.next().await.unwrap().unwrap();
        assert_eq!(&line[..], b"live tailing needs the field _time\n");
        assert!(lines.next().await.unwrap().is_err());
        assert!(lines.next().await.is_none());
    }

    #[test]
    fn rows_are_forgotten_when_rounds_do_not_read_them_any_more() {
        let mut seen = Seen::default();
        assert!(seen.add("a") && seen.add("b") && !seen.add("a"));
        seen.round += 1;
        assert!(!seen.add("b"));
        seen.forget_others();
        assert!(seen.add("a") && !seen.add("b"));
    }
}
