//! The `tail` endpoint: streams new rows until the client disconnects. Each polling round counts as a query of its
//! tenant and waits for a concurrency slot. If a round gets no slot, the next round reads its rows.
//!
//! A round reads the spans that started or arrived since the previous one. Rounds overlap, because the replicas of a
//! span receive it at different times, and skip the spans that they have seen. A round that may have missed spans ends
//! the response with an error, unless the client has asked for markers.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{ArrivalWindow, CancelOnDrop, CaveatReason};
use common_plan::query::{CatalogQuery, QueryPlan, SpanField, SpanFilter};
use common_server::reverse_proxy::NO_BUFFERING_HEADER;
use futures::stream;
use serde_json::json;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::time::{Interval, MissedTickBehavior, interval};
use vtselect_runner::query::{QueryRunner, QuerySession};

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlRequest};
use super::error::{LogsqlApiError, LogsqlResponse};
use super::ndjson::NdjsonWriter;
use crate::logsql::run::{LogsqlEngine, LogsqlRequestContext, SeenSpans, TailRead};
use vtselect_logsql::ast::Pipe;
use vtselect_logsql::exec::{ExecError, RowBlock, RowDemand};
use vtselect_logsql::fields::TIME;
use vtselect_logsql::value::{LogsqlTimeRange, SECOND, parse_rfc3339};

/// A round also reads this much of the time before the previous one. It exceeds the duration of a write.
const OVERLAP: i64 = 10 * SECOND;
/// Stores soon forget what has arrived, so a longer `refresh_interval` would cause gaps.
const MAX_REFRESH_INTERVAL: i64 = 5 * SECOND;
/// On nodes that do not report arrivals, extra reads find the spans that ended within this time.
const END_LOOKBACK: i64 = 60 * SECOND;
/// Those reads, and subqueries, see the spans that started within this time.
const START_LOOKBACK: i64 = 3_600 * SECOND;
/// The pause after such a read, as a multiple of its duration.
const EXTRA_READ_PAUSE_FACTOR: u32 = 10;

const TOO_MANY_ROWS: &str = "too many spans match: narrow the filter";

pub(super) async fn tail(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_query()?;
    if !request.query.can_live_tail() {
        let query = &request.query;
        return Err(LogsqlApiError::bad_request(format!(
            "the query [{query}] cannot be used in live tailing: it has a 'time_offset', or a pipe that must read all rows before it \
             returns any"
        )));
    }
    if let Some(pipe) = request.query.pipes.iter().find(|pipe| drops_time(pipe)) {
        return Err(LogsqlApiError::bad_request(format!(
            "live tailing needs the field {TIME}, which [{pipe}] drops"
        )));
    }
    let refresh = request.args.get_duration("refresh_interval", "1s")?;
    let refresh = refresh.clamp(SECOND / 1_000, MAX_REFRESH_INTERVAL);
    let history = request.args.get_duration("start_offset", "5s")?;
    let delay = request.args.get_duration("offset", "1s")?;
    let resume_from = i64::try_from(request.args.get_u64("resume_from")?).unwrap_or(i64::MAX);
    let session = api
        .runner
        .begin_unbounded(request.args.tenant, request.query_request()?);
    let guard = session.cancel_guard();
    if session.has_remote_members() {
        // Once the stream has begun, neither its status nor its headers can name a missing member.
        let _permit = api.runner.acquire_permit(request.args.tenant, session.scope()).await?;
        session
            .execute(QueryPlan::catalog(request.args.tenant, CatalogQuery::Services))
            .await?;
    }
    let (position, first_arrival, history) = if resume_from > 0 {
        let position = resume_from.min(request.args.now);
        (position, position.saturating_sub(OVERLAP), OVERLAP)
    } else {
        (request.args.now, request.args.now, history)
    };
    let mut ticks = interval(Duration::from_nanos(refresh.unsigned_abs()));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let tail = LiveTail {
        runner: api.runner.clone(),
        tenant: request.args.tenant,
        session,
        runtime: Handle::current(),
        sends_markers: request.args.is_enabled("markers"),
        request,
        delay,
        position,
        previous_round: None,
        first_start: position.saturating_sub(delay).saturating_sub(history),
        first_arrival,
        next_extra_read: Instant::now(),
        seen: SeenSpans::default(),
        failure: None,
    };
    // Compression would buffer the lines, and so would nginx.
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson")),
        (CONTENT_ENCODING, HeaderValue::from_static("identity")),
    ];
    Ok((
        StatusCode::OK,
        headers,
        [NO_BUFFERING_HEADER],
        Body::from_stream(tail_stream(tail, ticks, guard)),
    )
        .into_response())
}

/// True if `pipe` is a `fields` or `delete` pipe that removes the time.
fn drops_time(pipe: &Pipe) -> bool {
    matches!(pipe, Pipe::Fields(_) | Pipe::Delete(_)) && !pipe.can_return_last_rows()
}

/// A query that is polled repeatedly for new rows.
struct LiveTail {
    runner: Arc<QueryRunner>,
    tenant: TenantId,
    session: QuerySession,
    runtime: Handle,
    request: LogsqlRequest,
    sends_markers: bool,
    /// Minimum age of a row before it is sent, in nanoseconds.
    delay: i64,
    /// The spans that arrived before this time have been read. Like the following times, in Unix nanoseconds.
    position: i64,
    /// When the previous round began.
    previous_round: Option<i64>,
    /// Spans that started before `first_start` and arrived before `first_arrival` are never sent.
    first_start: i64,
    first_arrival: i64,
    /// Earliest start of the next read by end time.
    next_extra_read: Instant,
    seen: SeenSpans,
    /// Ends the response once the rows of its round are sent.
    failure: Option<String>,
}

/// The new rows of one round.
#[derive(Default)]
struct RoundRows {
    /// Each with its time.
    lines: Vec<(i64, String)>,
    bytes: usize,
    is_full: bool,
}

/// Streams the lines of every round that has any, until a round fails.
fn tail_stream(tail: LiveTail, ticks: Interval, guard: CancelOnDrop) -> impl futures::Stream<Item = io::Result<Bytes>> {
    stream::try_unfold((tail, ticks, guard), |(mut tail, mut ticks, guard)| async move {
        loop {
            if let Some(failure) = tail.failure.take() {
                return Err(io::Error::other(failure));
            }
            ticks.tick().await;
            let Ok(permit) = tail.runner.acquire_permit(tail.tenant, tail.session.scope()).await else {
                continue;
            };
            let runner = tail.runner.clone();
            let tenant = tail.tenant;
            let limits = tail.session.context().clone();
            let task = runner.pool().execute(tenant, &limits, move || {
                let lines = tail.run_round();
                drop(permit);
                (tail, lines)
            });
            let (next, lines) = task.await.map_err(io::Error::other)?;
            let lines = lines.map_err(|error| io::Error::other(error.to_string()))?;
            if !lines.is_empty() {
                return Ok(Some((Bytes::from(lines), (next, ticks, guard))));
            }
            tail = next;
        }
    })
}

impl LiveTail {
    /// Runs one round and returns the lines that are new since the previous one, oldest first.
    fn run_round(&mut self) -> Result<String, ExecError> {
        let began = Instant::now();
        let now = i64::try_from(UnixNanos::now().0).unwrap_or(i64::MAX);
        // Filters such as `_time:5m` move with the clock. Otherwise they would match no new span.
        let query = self.request.query_at(now);
        self.request.query = query.map_err(|error| ExecError::Invalid(error.message))?;
        let context = LogsqlRequestContext {
            tenant: self.tenant,
            now,
        };
        // Each round has its own caveats.
        let engine = LogsqlEngine::new(self.session.auxiliary(), self.runtime.clone(), context);
        let mut rows = RoundRows::default();
        self.read_recent(&engine, now, &mut rows)?;
        // A node that got the request late has also shifted the window, so the next round reads it again.
        let is_slow = began.elapsed() > Duration::from_nanos(OVERLAP.unsigned_abs() / 2);
        let caveats = engine.session().caveats();
        let mut added = caveats.added().into_iter();
        let limitation = added.find(|caveat| caveat.reason == CaveatReason::LongSpans);
        if limitation.is_some() && self.next_extra_read <= began {
            self.read_ended(&engine, now, &mut rows)?;
            self.next_extra_read = Instant::now() + began.elapsed() * EXTRA_READ_PAUSE_FACTOR;
        }

        let gap_start = self.position.saturating_sub(self.delay).saturating_sub(OVERLAP);
        let mut gap_cause = caveats.missing_data_cause();
        self.position = if is_slow {
            self.previous_round.unwrap_or(self.position)
        } else {
            now
        };
        self.previous_round = Some(now);
        if rows.is_full || self.seen.is_full() {
            gap_cause = Some(TOO_MANY_ROWS.to_owned());
            self.seen = SeenSpans::default();
            self.position = now;
            self.first_start = now.saturating_sub(self.delay).saturating_add(1);
            self.first_arrival = now;
        }
        let lookback = OVERLAP + if limitation.is_some() { END_LOOKBACK } else { OVERLAP };
        let oldest_read = self.position.saturating_sub(self.delay).saturating_sub(lookback);
        self.seen.forget_before(to_unix_nanos(oldest_read).0);

        rows.lines.sort_by_key(|(time, _)| *time);
        let mut lines: String = rows.lines.into_iter().map(|(_, line)| line).collect();
        if self.sends_markers {
            let gap =
                gap_cause.map(|cause| json!({"start": gap_start.to_string(), "end": now.to_string(), "cause": cause}));
            let warning = limitation.map(|caveat| caveat.message);
            let marker = json!({"_tail": {"position": self.position.to_string(), "gap": gap, "warning": warning}});
            lines.push_str(&marker.to_string());
            lines.push('\n');
        } else if !self.session.allows_partial_numbers() {
            self.failure = gap_cause.map(|cause| format!("live tailing may have missed spans: {cause}"));
        }
        Ok(lines)
    }

    /// Reads the spans that started or arrived since the previous round.
    fn read_recent(&self, engine: &LogsqlEngine, now: i64, rows: &mut RoundRows) -> Result<(), ExecError> {
        let since = self.position.saturating_sub(OVERLAP);
        let start = match self.previous_round {
            Some(_) => since.saturating_sub(self.delay).max(self.first_start),
            None => self.first_start,
        };
        let arrivals = to_instant(since.max(self.first_arrival)).zip(to_instant(self.position));
        let read = TailRead {
            starts: to_time_range(start, now.saturating_sub(self.delay)),
            arrivals: arrivals.map(|(since, required_since)| ArrivalWindow { since, required_since }),
            filter: SpanFilter::All,
            seen: &self.seen,
        };
        self.read(engine, read, rows)
    }

    /// Reads the spans that ended recently, which finds most slow and late spans on nodes that do not report arrivals.
    fn read_ended(&self, engine: &LogsqlEngine, now: i64, rows: &mut RoundRows) -> Result<(), ExecError> {
        let end = now.saturating_sub(self.delay);
        let since = end.saturating_sub(END_LOOKBACK).max(self.first_start);
        let read = TailRead {
            starts: to_time_range(since.saturating_sub(START_LOOKBACK), end),
            arrivals: None,
            filter: SpanFilter::between(SpanField::End, to_unix_nanos(since).0, u64::MAX),
            seen: &self.seen,
        };
        self.read(engine, read, rows)
    }

    fn read(&self, engine: &LogsqlEngine, mut read: TailRead<'_>, found: &mut RoundRows) -> Result<(), ExecError> {
        let own_range = self.request.query.time_range();
        if own_range != LogsqlTimeRange::ALL {
            let (start, end) = (to_unix_nanos(own_range.start), to_unix_nanos(own_range.end));
            read.filter = read.filter.and(SpanFilter::between(SpanField::Start, start.0, end.0));
        }
        // `read` replaces this range, except in subqueries.
        let start = self.position.saturating_sub(self.delay).saturating_sub(START_LOOKBACK);
        let mut query = self.request.query.clone();
        query.add_time_filter(start.min(own_range.end), i64::MAX);
        let writer = NdjsonWriter::for_query(&self.request.query);
        let max_bytes = engine.limits().memory_limit() / 2;
        engine.run_tail(&query, &read, &mut |rows| {
            for row in 0..rows.len() {
                let time = parse_rfc3339(rows.get(TIME, row));
                let time = time.ok_or_else(|| ExecError::Invalid(format!("live tailing needs the field {TIME}")))?;
                let line = format_row(&writer, &rows, row);
                found.bytes += line.len();
                found.lines.push((time, line));
            }
            found.is_full = found.bytes > max_bytes;
            Ok(if found.is_full {
                RowDemand::Enough
            } else {
                RowDemand::More
            })
        })
    }
}

fn to_unix_nanos(time: i64) -> UnixNanos {
    UnixNanos(time.max(0).unsigned_abs())
}

fn to_time_range(start: i64, end: i64) -> TimeRange {
    TimeRange::new(to_unix_nanos(start.min(end)), to_unix_nanos(end))
}

/// Converts a past time to the monotonic clock.
fn to_instant(time: i64) -> Option<Instant> {
    let age = UnixNanos::now().0.saturating_sub(to_unix_nanos(time).0);
    Instant::now().checked_sub(Duration::from_nanos(age))
}

fn format_row(writer: &NdjsonWriter, rows: &RowBlock, row: usize) -> String {
    let mut single_row = RowBlock::new(1);
    for column in &rows.columns {
        if let Some(value) = column.values.get(row).filter(|value| !value.is_empty()) {
            single_row.set(&column.name, vec![value.clone()]);
        }
    }
    let mut line = String::new();
    writer.write_rows(&single_row, &mut line);
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use axum::body::BodyDataStream;
    use common_macros::boxed_async;
    use common_memory_store::MemoryStore;
    use common_model::ids::{RequestId, SpanId, TraceId};
    use common_model::otlp::encode::{group_by_origin, protobuf};
    use common_model::span::Span;
    use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource};
    use common_plan::schedule::QueryThreadPool;
    use futures::StreamExt as _;
    use tower::ServiceExt as _;

    /// Stores a span that started `seconds_ago` seconds ago.
    async fn store_span(store: &MemoryStore, name: &str, seconds_ago: u64, duration_secs: u64) {
        let start = UnixNanos::now().0 - seconds_ago * 1_000_000_000;
        let span = Span {
            trace_id: TraceId([7; 16]),
            span_id: SpanId([name.len() as u8; 8]),
            name: name.into(),
            start: UnixNanos(start),
            end: UnixNanos(start + duration_secs * 1_000_000_000),
            ..Span::default()
        };
        let otlp = protobuf(group_by_origin(&[span]));
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId::from_body(TenantId::default(), &otlp),
            otlp: otlp.into(),
        };
        store.write(batch).await.unwrap();
    }

    async fn tail(store: Arc<dyn SpanSource>, pipes: &str) -> BodyDataStream {
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(SelectConfig::default().runner_options(), store, pool);
        let uri = format!("/tail?query=*|{pipes}&refresh_interval=1ms&offset=0s&start_offset=20s");
        let request = Request::get(uri).body(Body::empty()).unwrap();
        let router = LogsqlApi::new(Arc::new(runner)).router();
        router.oneshot(request).await.unwrap().into_body().into_data_stream()
    }

    /// Returns the span names in the next chunk of lines.
    async fn next_names(lines: &mut BodyDataStream) -> Vec<String> {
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
    async fn history_is_limited_and_new_spans_are_sent_once() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "old", 30, 0).await;
        store_span(&spans, "first", 1, 0).await;
        let mut lines = tail(spans.clone(), "fields+_time,name").await;
        assert_eq!(next_names(&mut lines).await, ["first"]);
        for name in ["new", "newest"] {
            store_span(&spans, name, 0, 1).await;
            assert_eq!(next_names(&mut lines).await, [name]);
        }
    }

    #[tokio::test]
    async fn relative_time_filters_move_and_the_time_range_applies() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "old", 15, 0).await;
        store_span(&spans, "first", 0, 0).await;
        let mut lines = tail(spans.clone(), "filter+_time:1h|fields+_time,name&start=now-10s").await;
        assert_eq!(next_names(&mut lines).await, ["first"]);
        store_span(&spans, "newest", 0, 0).await;
        assert_eq!(next_names(&mut lines).await, ["newest"]);
    }

    /// Adds a caveat to every result of a store.
    struct CaveatSource(Arc<MemoryStore>, CaveatReason);

    #[boxed_async]
    impl SpanSource for CaveatSource {
        async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
            context.caveats().add(self.1, "the cause");
            self.0.query(plan, context).await
        }
    }

    #[tokio::test]
    async fn slow_spans_are_found_on_nodes_that_do_not_report_arrivals() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "old", 1_800, 1).await;
        store_span(&spans, "slow", 1_800, 1_800).await;
        let source = Arc::new(CaveatSource(spans, CaveatReason::LongSpans));
        let mut lines = tail(source, "fields+_time,name").await;
        assert_eq!(next_names(&mut lines).await, ["slow"]);
    }

    #[tokio::test]
    async fn a_gap_is_an_error_for_clients_without_markers() {
        let source = Arc::new(CaveatSource(Arc::default(), CaveatReason::OmittedData));
        let mut lines = tail(source, "fields+_time,name").await;
        let error = lines.next().await.unwrap().unwrap_err();
        assert!(error.to_string().contains("the cause"), "{error}");
    }

    #[tokio::test]
    async fn an_error_ends_the_response() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "first", 1, 0).await;
        let mut lines = tail(spans, "copy+name+_time").await;
        let error = lines.next().await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "live tailing needs the field _time");
        assert!(lines.next().await.is_none());
    }
}
