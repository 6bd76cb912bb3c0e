//! Chooses time windows that are short enough for a search to return all their results.

use super::{ResultKey, SearchPage, SearchQuery, SourceError, TraceSource};
use std::collections::{HashMap, HashSet};
use std::ops::Range;

/// A window that cannot be shortened is searched again with higher limits, up to this multiple of `--searchLimit`.
const MAX_LIMIT_FACTOR: usize = 256;

/// No server is configured to return fewer results than this.
const MIN_SERVER_LIMIT: usize = 10;

pub(super) struct WindowScanner {
    limit: usize,
    /// The length of each service's next window, in units of the backend's resolution.
    lengths: HashMap<String, u64>,
    server_limit: ServerLimitDetector,
}

impl WindowScanner {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            lengths: HashMap::new(),
            server_limit: ServerLimitDetector::default(),
        }
    }

    /// Searches a window at the start of `range`. Returns the query and its results, which are complete unless the
    /// page lists gaps.
    pub(super) async fn next_page<'s, S: TraceSource>(
        &mut self,
        source: &S,
        service: &'s str,
        range: Range<u64>,
    ) -> Result<(SearchQuery<'s>, SearchPage), SourceError> {
        let remaining = (range.end - range.start) / S::RESOLUTION;
        let mut preferred = self.lengths.get(service).copied().unwrap_or(u64::MAX);
        loop {
            let length = preferred.min(remaining);
            let mut query = SearchQuery {
                service,
                window: range.start..range.start + length * S::RESOLUTION,
                limit: self.limit,
            };
            let page = match source.search(&query).await {
                Err(error) if length > 1 && error.may_depend_on_window() => None,
                result => Some(result?),
            };
            let is_doubtful = page
                .as_ref()
                .is_some_and(|page| self.server_limit.observe(&query, page));
            match page {
                Some(page) if !is_doubtful && !self.is_full(&page, self.limit) && page.gaps.is_empty() => {
                    let limit = self.server_limit.proven.unwrap_or(usize::MAX).min(self.limit);
                    let growth = if page.results.len() <= limit / 3 && page.size() <= self.limit / 3 {
                        2
                    } else {
                        1
                    };
                    self.lengths
                        .insert(service.to_owned(), preferred.saturating_mul(growth));
                    return Ok((query, page));
                }
                // An incomplete response is reported as it is. Its cause may persist in every shorter window.
                Some(page) if length == 1 || !(is_doubtful || self.is_full(&page, self.limit)) => {
                    self.lengths.insert(service.to_owned(), preferred.saturating_mul(2));
                    let page = self.raise_limit(source, &mut query, page).await?;
                    return Ok((query, page));
                }
                _ => preferred = length.div_ceil(4),
            }
        }
    }

    fn is_full(&self, page: &SearchPage, limit: usize) -> bool {
        page.size() >= limit || Some(page.results.len()) == self.server_limit.proven
    }

    /// Repeats a search with higher limits until its page is not full, or else records a gap.
    async fn raise_limit<S: TraceSource>(
        &mut self,
        source: &S,
        query: &mut SearchQuery<'_>,
        mut page: SearchPage,
    ) -> Result<SearchPage, SourceError> {
        while self.is_full(&page, query.limit) {
            // A page that is full only by its spans is complete if a higher limit adds nothing.
            let has_all_requested = page.results.len() + page.parsed.unreadable as usize >= query.limit;
            let may_be_server_limit = self.server_limit.is_largest(&page)
                && (has_all_requested || Some(page.results.len()) == self.server_limit.proven);
            query.limit = query.limit.saturating_mul(4);
            let is_allowed = query.limit <= self.limit.saturating_mul(MAX_LIMIT_FACTOR);
            let reason = if is_allowed {
                match source.search(query).await {
                    // The same number again is the server's limit, unless the server has returned more before.
                    Ok(larger) if may_be_server_limit && larger.results.len() == page.results.len() => {
                        "the server returns no more with a higher limit".to_owned()
                    }
                    Ok(larger) => {
                        self.server_limit.observe(query, &larger);
                        page = larger;
                        continue;
                    }
                    Err(error) if error.may_depend_on_window() => format!("a higher limit failed: {error}"),
                    Err(error) => return Err(error),
                }
            } else {
                "raise --searchLimit and the server's own limit".to_owned()
            };
            let found = page.results.len();
            page.gaps
                .push(format!("the search stopped at {found} results; {reason}"));
            break;
        }
        Ok(page)
    }
}

/// Detects a server that silently returns fewer results than were requested. The largest page so far may have been cut
/// off, so its window is searched again in parts. A result that the page lacked proves the limit.
#[derive(Default)]
struct ServerLimitDetector {
    largest_page: usize,
    doubtful: Option<DoubtfulPage>,
    proven: Option<usize>,
}

struct DoubtfulPage {
    service: String,
    window: Range<u64>,
    results: HashSet<ResultKey>,
    size: usize,
}

impl ServerLimitDetector {
    fn is_largest(&self, page: &SearchPage) -> bool {
        page.results.len() >= self.largest_page
    }

    /// Returns true if the page may have been cut off at a limit that is not yet known.
    fn observe(&mut self, query: &SearchQuery<'_>, page: &SearchPage) -> bool {
        let size = page.results.len();
        let enclosing = self.doubtful.as_ref().filter(|doubtful| {
            doubtful.service == query.service
                && doubtful.window.start <= query.window.start
                && query.window.end <= doubtful.window.end
        });
        if let Some(doubtful) = enclosing
            && page.results.iter().any(|result| !doubtful.results.contains(result))
        {
            self.proven = Some(doubtful.size);
        }
        let is_enclosed = enclosing.is_some();
        self.largest_page = self.largest_page.max(size);
        // Spans that arrived between two searches look like a limit, until a larger page disproves it.
        self.proven = self.proven.filter(|limit| *limit >= self.largest_page);
        let is_doubtful = size == self.largest_page && (MIN_SERVER_LIMIT..query.limit).contains(&size);
        if is_doubtful && !is_enclosed {
            self.doubtful = Some(DoubtfulPage {
                service: query.service.to_owned(),
                window: query.window.clone(),
                results: page.results.iter().copied().collect(),
                size,
            });
        }
        is_doubtful
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TraceId;

    /// A backend with one trace at each of the `times`.
    struct FakeSource {
        times: Vec<u64>,
        silent_limit: usize,
    }

    impl TraceSource for FakeSource {
        const RESOLUTION: u64 = 1;

        async fn search(&self, query: &SearchQuery<'_>) -> Result<SearchPage, SourceError> {
            let traces = (0u128..)
                .zip(&self.times)
                .filter(|(_, time)| query.window.contains(*time));
            let keys = traces.map(|(number, _)| (TraceId(number.to_be_bytes()), 0));
            Ok(SearchPage {
                results: keys.take(query.limit.min(self.silent_limit)).collect(),
                ..SearchPage::default()
            })
        }
    }

    /// Returns the number of results, and the windows with gaps.
    async fn scan(times: impl IntoIterator<Item = u64>, silent_limit: usize) -> (usize, Vec<(u64, u64)>) {
        let source = FakeSource {
            times: times.into_iter().collect(),
            silent_limit,
        };
        let mut scanner = WindowScanner::new(50);
        let mut found = 0;
        let mut gaps = Vec::new();
        let mut cursor = 0;
        while cursor < 100_000 {
            let (SearchQuery { window, .. }, page) = scanner.next_page(&source, "", cursor..100_000).await.unwrap();
            assert_eq!(window.start, cursor);
            found += page.results.len();
            gaps.extend(page.gaps.iter().map(|_| (window.start, window.end)));
            cursor = window.end;
        }
        (found, gaps)
    }

    #[tokio::test]
    async fn limits_lose_no_result() {
        for silent_limit in [usize::MAX, 50, 20] {
            let squares = (0..300).map(|number| number * number);
            assert_eq!(scan(squares, silent_limit).await, (300, vec![]), "{silent_limit}");
        }
        assert_eq!(scan([7; 1_000], usize::MAX).await, (1_000, vec![]));
    }

    #[tokio::test]
    async fn a_moment_with_too_many_results_is_reported() {
        assert_eq!(
            scan([7; 20_000], usize::MAX).await,
            (50 * MAX_LIMIT_FACTOR, vec![(7, 8)])
        );
        for silent_limit in [20, 50] {
            let times = (0..150).chain([500; 150]);
            assert_eq!(scan(times, silent_limit).await, (150 + silent_limit, vec![(500, 501)]));
        }
    }
}
