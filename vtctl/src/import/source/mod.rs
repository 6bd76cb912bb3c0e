//! Imports from a running backend through its query API.
//!
//! Searches return a limited number of results, so the time range is cut into windows that stay below the limit
//! (`windows`). Days are imported oldest first, because a store may close a partition that has stopped receiving spans.

mod client;
mod cursors;
mod jaeger;
mod tempo;
mod tenants;
mod victoria_traces;
mod windows;

pub(crate) use client::SourceError;

use super::comparison::{ExpectedSpans, part_of_day, report_not_compared};
use super::session::{ImportSession, print, report_error};
use super::{Destination, ImportArguments, ImportCommandError, format_time};
use client::SourceClient;
use common_model::ids::TraceId;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_trace_file::ParsedSpans;
use cursors::ServiceCursors;
use jaeger::{JaegerSource, ListedTrace};
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;
use std::time::Duration;
use tempo::TempoSource;
use tenants::TenantPair;
use victoria_traces::VictoriaTracesSource;
use windows::WindowScanner;

/// Number of results that [`RecentResults`] remembers at least.
const RECENT_RESULTS: usize = 500_000;

/// Number of traces that are requested at a time.
const CONCURRENT_FETCHES: usize = 8;

/// Identifies a result: a trace, with a hash of the span or with 0 for the whole trace.
type ResultKey = (TraceId, u64);

/// One search in a backend.
struct SearchQuery<'a> {
    /// Empty for backends that can search all services at once.
    service: &'a str,
    /// Unix nanoseconds, both multiples of the backend's resolution.
    window: Range<u64>,
    limit: usize,
}

/// The response to a search.
#[derive(Default)]
struct SearchPage {
    /// The results that count towards the limit.
    results: Vec<ResultKey>,
    /// The spans that count towards the limit. Jaeger on Cassandra applies it to an index with a row per span, so a
    /// search that was cut off there returns fewer traces than the limit.
    matching_spans: usize,
    /// The traces that Jaeger has listed without their spans.
    listed: Vec<ListedTrace>,
    /// The spans, if the search itself returns them.
    parsed: ParsedSpans,
    /// The reasons why spans may be missing.
    gaps: Vec<String>,
}

impl SearchPage {
    /// The number to compare with the limit.
    fn size(&self) -> usize {
        self.results.len().max(self.matching_spans) + self.parsed.unreadable as usize
    }
}

/// The query API of a backend.
trait TraceSource {
    /// The shortest window that the API can search, in nanoseconds.
    const RESOLUTION: u64;
    /// True if some spans are found by their end. Filtering them by their start would lose those that cross `--start`.
    const MAY_SEARCH_BY_END: bool = false;

    /// Returns the services that must be searched separately, in ascending order.
    fn services(&self) -> Vec<String> {
        vec![String::new()]
    }

    /// True if one search of this window covers all [services](Self::services) after all.
    async fn can_search_all_services(&self, _window: Range<u64>) -> bool {
        false
    }

    /// The age below which searches may omit a span without saying so.
    async fn search_delay(&self) -> Duration {
        Duration::ZERO
    }

    async fn search(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError>;

    /// Adds the spans of a page's results, for an API whose searches do not return them.
    async fn fetch_spans(
        &self,
        _query: &SearchQuery<'_>,
        _page: &mut SearchPage,
        _fetched: &mut RecentResults,
    ) -> Result<(), SourceError> {
        Ok(())
    }
}

/// A source that is reached over HTTP.
trait Backend: TraceSource {
    const NAME: &'static str;

    fn client(&self) -> &SourceClient;
}

/// Imports the backend that the arguments name, and returns its counts if it has any.
pub(super) async fn import(
    session: &mut ImportSession<'_>,
    arguments: &ImportArguments,
    destination: &Destination<'_>,
) -> Result<Vec<ExpectedSpans>, ImportCommandError> {
    let end = match session.range.end {
        UnixNanos::MAX => session.checkpoint.started_at(),
        end => end,
    };
    let window = session.range.start.0..end.0;
    if window.is_empty() {
        return Err(ImportCommandError::EmptyRange);
    }
    let urls = [&arguments.victoriatraces, &arguments.jaeger, &arguments.tempo];
    let Some(url) = urls.into_iter().flatten().next() else {
        return Ok(Vec::new());
    };
    let client = SourceClient::new(url, arguments)?;
    let limit = arguments.search_limit as usize;
    if arguments.victoriatraces.is_some() {
        let source = VictoriaTracesSource(client);
        let pairs = tenants::of_victoria_traces(&source, destination, &window).await?;
        import_tenants(session, &source, &pairs, &window, limit).await?;
        return Ok(count_spans(&source, &pairs, &window).await);
    }
    let pair = tenants::of_unlisted(client.named_tenant(), destination).await?;
    // Jaeger's services depend on the tenant.
    client.set_tenant(pair.source_id());
    if arguments.jaeger.is_some() {
        import_tenants(session, &JaegerSource::connect(client).await?, &[pair], &window, limit).await?;
    } else {
        import_tenants(session, &TempoSource::new(client), &[pair], &window, limit).await?;
    }
    print(
        "The source's API lists no tenants and counts no spans, so one tenant was imported, and no counts \
         were compared.",
    );
    Ok(Vec::new())
}

async fn count_spans(source: &VictoriaTracesSource, pairs: &[TenantPair], window: &Range<u64>) -> Vec<ExpectedSpans> {
    let mut expected = Vec::new();
    for pair in pairs {
        let tenant = pair.target.unwrap_or_default();
        source.client().set_tenant(pair.source_id());
        match source.count_spans(window).await {
            Ok(days) => expected.push(ExpectedSpans {
                tenant,
                window: window.clone(),
                days,
            }),
            Err(error) => report_not_compared(&format_args!("tenant {tenant}"), &error),
        }
    }
    expected
}

async fn import_tenants<S: Backend>(
    session: &mut ImportSession<'_>,
    source: &S,
    pairs: &[TenantPair],
    window: &Range<u64>,
    limit: usize,
) -> Result<(), ImportCommandError> {
    let backend = format!("{} at {}", S::NAME, source.client().base_url());
    let keys: Vec<String> = pairs.iter().map(|pair| pair.describe_source(&backend)).collect();
    let wanted: HashSet<&str> = keys.iter().map(String::as_str).collect();
    session.checkpoint.retain_inputs(|input| wanted.contains(input));
    let window = window.start / S::RESOLUTION * S::RESOLUTION..window.end.next_multiple_of(S::RESOLUTION);
    // All tenants are checked first, so that the last one does not stop the import after hours.
    for (pair, key) in pairs.iter().zip(&keys) {
        let checked = check_target(session, pair, key, &window).await;
        checked.map_err(|error| ImportCommandError::InTenant(key.clone(), Box::new(error)))?;
    }
    for (pair, key) in pairs.iter().zip(&keys) {
        source.client().set_tenant(pair.source_id());
        session.uploader.select_tenant(pair.target).await?;
        print(&format!("Importing {key} into {}.", session.uploader.describe_tenant()));
        import_tenant(session, source, key, &window, limit).await?;
    }
    Ok(())
}

async fn import_tenant<S: TraceSource>(
    session: &mut ImportSession<'_>,
    source: &S,
    key: &str,
    window: &Range<u64>,
    limit: usize,
) -> Result<(), ImportCommandError> {
    let mut progress = session.checkpoint.progress(key);
    progress.position = progress.position.max(window.start);
    let resumed_day = UnixNanos(progress.position).day();
    let end = wait_until_searchable(source, window.end).await;
    let services = source.services();
    let mut scanner = WindowScanner::new(limit);
    let mut recent = RecentResults::default();
    let mut fetched = RecentResults::default();
    for day in resumed_day.through(UnixNanos(end - 1).day()) {
        let searched = part_of_day(day, &(window.start..end));
        let mut cursors = ServiceCursors::new(&services, &searched, &progress);
        if source.can_search_all_services(searched).await {
            cursors.combine();
        }
        while let Some((service, rest)) = cursors.current() {
            let (query, mut page) = scanner.next_page(source, service, rest).await?;
            source.fetch_spans(&query, &mut page, &mut fetched).await?;
            let origin = describe_window(service, &query.window);
            for gap in &page.gaps {
                report_error(
                    &mut progress.counts,
                    &origin,
                    &format_args!("spans may be missing: {gap}"),
                );
            }
            let mut spans = session.unpack(page.parsed, &origin, &mut progress.counts);
            spans.retain(|span| recent.insert(span_key(span)));
            if !S::MAY_SEARCH_BY_END {
                session.retain_in_range(&mut spans, &mut progress.counts);
            }
            session.upload(&spans, &origin, &mut progress.counts).await?;
            cursors.advance(query.window.end);
            progress.position = cursors.position();
            progress.service.clear();
            session.commit(key, &progress, &origin)?;
        }
    }
    Ok(())
}

/// Waits until searches find the spans up to `end`, and returns the end of the import. This precedes the first search,
/// because a trace is fetched only once, and must have its newest spans by then.
async fn wait_until_searchable<S: TraceSource>(source: &S, end: u64) -> u64 {
    let delay = source.search_delay().await;
    if delay.is_zero() {
        return end;
    }
    let now = UnixNanos::now().0;
    let end = UnixNanos(end.min(now.next_multiple_of(S::RESOLUTION)));
    let remaining = Duration::from_nanos(end.saturating_add(delay).0.saturating_sub(now));
    if !remaining.is_zero() {
        print(&format!(
            "Waiting {}s until the backend can search the spans up to {}. An earlier --end avoids this",
            remaining.as_secs(),
            format_time(end)
        ));
        tokio::time::sleep(remaining).await;
    }
    end.0
}

/// Fails if the store cannot accept the spans that remain to be imported into a tenant.
async fn check_target(
    session: &mut ImportSession<'_>,
    pair: &TenantPair,
    key: &str,
    window: &Range<u64>,
) -> Result<(), ImportCommandError> {
    let position = session.checkpoint.progress(key).position;
    if position >= window.end {
        return Ok(());
    }
    session.uploader.select_tenant(pair.target).await?;
    let start = UnixNanos(position).day().start().max(session.range.start);
    let retention_start = session.uploader.retention_start();
    // The retention moves on, and a resumed import cannot change its --start.
    if start < retention_start && !session.checkpoint.has_progress() {
        return Err(ImportCommandError::OutsideRetention(format_time(retention_start)));
    }
    session.uploader.check_writable(start.max(retention_start))
}

fn describe_window(service: &str, window: &Range<u64>) -> String {
    let [start, end] = [window.start, window.end].map(|time| format_time(UnixNanos(time)));
    match service {
        "" => format!("{start} to {end}"),
        _ => format!("{start} to {end}, service {service:?}"),
    }
}

/// Returns a key that tells the partial records of a span apart, since the store merges those.
fn span_key(span: &Span) -> ResultKey {
    let mut hasher = DefaultHasher::new();
    (span.identity(), span.end, span.attributes.len(), span.events.len()).hash(&mut hasher);
    (span.trace_id, hasher.finish())
}

/// The latest results. A trace that spans several windows is returned for each of them, but is only counted once.
#[derive(Default)]
struct RecentResults {
    current: HashSet<ResultKey>,
    previous: HashSet<ResultKey>,
}

impl RecentResults {
    /// Returns true if the result is new.
    fn insert(&mut self, key: ResultKey) -> bool {
        if self.current.len() >= RECENT_RESULTS {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(key) && !self.previous.contains(&key)
    }
}
