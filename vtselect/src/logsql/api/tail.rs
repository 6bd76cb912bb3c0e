//! The `tail` endpoint: streams new rows until the client disconnects. Each polling round counts as a query of its
//! tenant and waits for a concurrency slot. If a round gets no slot, the next round reads its rows.
//!
//! A span arrives after it has ended, and storage does not report its arrival time. Each round therefore rereads known
//! rows and skips them. Short rounds read only the newest spans. Long rounds also find slow and late spans, and run as
//! often as their cost allows.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::CancelOnDrop;
use common_plan::query::{CatalogQuery, QueryPlan};
use common_server::reverse_proxy::NO_BUFFERING_HEADER;
use futures::stream;
use hashbrown::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::time::{Interval, MissedTickBehavior, interval};
use vtselect_runner::query::QueryRunner;
use xxhash_rust::xxh64::xxh64;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::{LogsqlApiError, LogsqlResponse};
use super::ndjson::NdjsonWriter;
use crate::logsql::run::{LogsqlEngine, LogsqlRequestContext};
use vtselect_logsql::ast::{FieldTest, LogsqlFilter, LogsqlQuery, NumberRange, Pipe};
use vtselect_logsql::exec::{ExecError, RowBlock, RowDemand};
use vtselect_logsql::fields::TIME;
use vtselect_logsql::value::{SECOND, parse_rfc3339};

/// Short rounds read the spans that started within this time.
const SHORT_LOOKBACK: i64 = 10 * SECOND;
/// Long rounds read the spans that started or ended within this time.
const LONG_LOOKBACK: i64 = 60 * SECOND;
/// Long rounds miss spans that took longer than this.
const MAX_SPAN_DURATION: i64 = 3_600 * SECOND;
/// The pause after a long round, as a multiple of that round's duration.
const LONG_ROUND_PAUSE_FACTOR: u32 = 10;
/// Maximum number of remembered rows. They take about 40 MB.
const MAX_SEEN_ROWS: usize = 1 << 20;

pub(super) async fn tail(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_query_without_range()?;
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
    let refresh = request.args.get_duration("refresh_interval", "1s")?.max(SECOND / 1_000);
    let history = request.args.get_duration("start_offset", "5s")?;
    let delay = request.args.get_duration("offset", "1s")?;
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
    let context = LogsqlRequestContext {
        tenant: request.args.tenant,
        now: request.eval_time.saturating_sub(1),
        rate_seconds: None,
    };
    let end = request.args.now.saturating_sub(delay);
    let mut ticks = interval(Duration::from_nanos(refresh.unsigned_abs()));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let tail = LiveTail {
        runner: api.runner.clone(),
        tenant: request.args.tenant,
        engine: LogsqlEngine::new(session, Handle::current(), context),
        query: request.query,
        delay,
        history_start: Some(end.saturating_sub(history)),
        since: i64::MIN,
        next_long_round: Instant::now(),
        seen: SeenRows::default(),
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
    engine: LogsqlEngine,
    query: LogsqlQuery,
    /// Minimum age of a row before it is sent, in nanoseconds.
    delay: i64,
    /// The time from which the first round sends older spans. `None` after that round.
    history_start: Option<i64>,
    /// Spans that neither started nor ended after this time are no longer read.
    since: i64,
    /// Earliest start of the next long round.
    next_long_round: Instant,
    seen: SeenRows,
}

/// Hashes of the rows read so far, each with the last round that read it.
#[derive(Default)]
struct SeenRows {
    rows: HashMap<u64, u64>,
    round: u64,
}

impl SeenRows {
    /// Records a line. Returns true if it is new.
    fn insert(&mut self, line: &str) -> bool {
        self.rows.insert(xxh64(line.as_bytes(), 0), self.round).is_none()
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= MAX_SEEN_ROWS
    }

    /// Forgets the rows that the current round did not read.
    fn retain_current_round(&mut self) {
        let round = self.round;
        self.rows.retain(|_, last| *last == round);
    }
}

/// Streams the lines of every round that has any, until a round fails.
fn tail_stream(tail: LiveTail, ticks: Interval, guard: CancelOnDrop) -> impl futures::Stream<Item = io::Result<Bytes>> {
    stream::try_unfold((tail, ticks, guard), |(mut tail, mut ticks, guard)| async move {
        loop {
            ticks.tick().await;
            let Ok(permit) = tail
                .runner
                .acquire_permit(tail.tenant, tail.engine.session().scope())
                .await
            else {
                continue;
            };
            let runner = tail.runner.clone();
            let tenant = tail.tenant;
            let limits = tail.engine.limits().clone();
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
        let started_at = Instant::now();
        let is_long_round = self.next_long_round <= started_at;
        let now = i64::try_from(UnixNanos::now().0).unwrap_or(i64::MAX);
        let end = now.saturating_sub(self.delay);
        let lookback_start = end.saturating_sub(if is_long_round { LONG_LOOKBACK } else { SHORT_LOOKBACK });
        // The first round also reads spans that it does not send. Otherwise the next round would treat them as new.
        let history = self.history_start.take();
        let since = history.map_or(lookback_start.max(self.since), |history| history.min(lookback_start));
        let start = if is_long_round {
            since.saturating_sub(MAX_SPAN_DURATION)
        } else {
            since
        };
        let mut query = started_or_ended_since(&self.query, since);
        query.add_time_filter(start, end);
        let mut found = self.read_unseen(&query, history.unwrap_or(i64::MIN))?;
        if is_long_round {
            self.next_long_round = Instant::now() + started_at.elapsed() * LONG_ROUND_PAUSE_FACTOR;
        }
        if self.seen.is_full() {
            // There are more rows than anyone could read. Skip the remaining ones and start the next round from here.
            self.seen = SeenRows::default();
            self.since = end;
        } else if is_long_round {
            self.seen.retain_current_round();
            self.since = since;
        }
        found.sort_by_key(|(time, _)| *time);
        Ok(found.into_iter().map(|(_, line)| line).collect())
    }

    /// Returns the rows that no earlier round has read, with their times. Rows before `min_time` are remembered but not
    /// returned.
    fn read_unseen(&mut self, query: &LogsqlQuery, min_time: i64) -> Result<Vec<(i64, String)>, ExecError> {
        let mut found = Vec::new();
        let writer = NdjsonWriter::for_query(&self.query);
        let seen = &mut self.seen;
        seen.round += 1;
        self.engine.run(query, &mut |rows| {
            for row in 0..rows.len() {
                let time = parse_rfc3339(rows.get(TIME, row));
                let time = time.ok_or_else(|| ExecError::Invalid(format!("live tailing needs the field {TIME}")))?;
                let line = format_row(&writer, &rows, row);
                if seen.insert(&line) && time >= min_time {
                    found.push((time, line));
                }
            }
            Ok(if seen.is_full() {
                RowDemand::Enough
            } else {
                RowDemand::More
            })
        })?;
        Ok(found)
    }
}

/// Restricts `query` to spans that started or ended at or after `since`. Spans without an end time are judged by their
/// start.
fn started_or_ended_since(query: &LogsqlQuery, since: i64) -> LogsqlQuery {
    let at_least = |field: &str| {
        let range = NumberRange {
            min: since as f64,
            max: f64::INFINITY,
            int_bounds: Some((since, i64::MAX)),
            text: format!(">={since}"),
        };
        LogsqlFilter::Field(field.to_owned(), FieldTest::Range(range))
    };
    let recent = LogsqlFilter::or(vec![at_least("start_time_unix_nano"), at_least("end_time_unix_nano")]);
    LogsqlQuery {
        filter: LogsqlFilter::and(vec![recent, query.filter.clone()]),
        ..query.clone()
    }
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
    use common_memory_store::MemoryStore;
    use common_model::ids::{RequestId, SpanId, TraceId};
    use common_model::otlp::encode::{group_by_origin, protobuf};
    use common_model::span::Span;
    use common_plan::contract::{BatchWrite, SpanSink as _};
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

    async fn tail(store: &Arc<MemoryStore>, pipes: &str) -> BodyDataStream {
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(SelectConfig::default().runner_options(), store.clone(), pool);
        let uri = format!("/tail?query=*|{pipes}&refresh_interval=1ms&offset=0s");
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
    async fn spans_are_sent_once_however_slow_or_late_they_are() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "old", 30, 0).await;
        store_span(&spans, "first", 1, 0).await;
        let mut lines = tail(&spans, "fields+_time,name").await;
        assert_eq!(next_names(&mut lines).await, ["first"]);
        for (name, seconds_ago, duration_secs) in [
            ("new", 1, 1),
            ("exported late", 20, 0),
            ("slow", 1_800, 1_799),
            ("newest", 0, 0),
        ] {
            store_span(&spans, name, seconds_ago, duration_secs).await;
            assert_eq!(next_names(&mut lines).await, [name]);
        }
    }

    #[tokio::test]
    async fn an_error_ends_the_response() {
        let spans = Arc::new(MemoryStore::new());
        store_span(&spans, "first", 1, 0).await;
        let mut lines = tail(&spans, "copy+name+_time").await;
        let error = lines.next().await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "live tailing needs the field _time");
        assert!(lines.next().await.is_none());
    }

    #[test]
    fn rows_are_forgotten_when_rounds_do_not_read_them_any_more() {
        let mut seen = SeenRows::default();
        assert!(seen.insert("a") && seen.insert("b") && !seen.insert("a"));
        seen.round += 1;
        assert!(!seen.insert("b"));
        seen.retain_current_round();
        assert!(seen.insert("a") && !seen.insert("b"));
    }
}
