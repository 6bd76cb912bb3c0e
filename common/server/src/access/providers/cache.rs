//! A value that is fetched from a provider on first use and then cached. Only one fetch runs at a time, on a blocking
//! thread. Callers that can use the cached value never wait for a fetch.

use super::error::ProviderError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// Age at which the value is refreshed in the background, while it stays in use.
const REFRESH_AFTER: Duration = Duration::from_secs(3600);
/// Maximum age of the value while the provider is unavailable.
const MAX_STALE_AGE: Duration = Duration::from_secs(24 * 3600);
/// Minimum delay between a failed fetch and the next attempt.
pub(super) const FAILURE_BACKOFF: Duration = Duration::from_secs(2);

type FetchFn<T> = Box<dyn Fn() -> Result<T, ProviderError> + Send + Sync>;

pub(super) struct RefreshingCache<T> {
    fetch: FetchFn<T>,
    /// Held for the duration of a fetch.
    fetch_lock: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<RefreshState<T>>,
}

struct RefreshState<T> {
    /// The value, and the time at which its fetch started.
    value: Option<(Arc<T>, Instant)>,
    /// The time of the last fetch, if it failed.
    failed_at: Option<Instant>,
    /// The time of the last rate-limited early refresh.
    forced_at: Option<Instant>,
}

impl<T> RefreshState<T> {
    fn younger_than(&self, age: Duration) -> Option<Arc<T>> {
        let value = self.value.as_ref().filter(|(_, time)| time.elapsed() < age);
        value.map(|(value, _)| value.clone())
    }

    fn has_just_failed(&self) -> bool {
        self.failed_at.is_some_and(|time| time.elapsed() < FAILURE_BACKOFF)
    }

    /// Returns the result of the last fetch.
    fn last_result(&self) -> Result<Arc<T>, ProviderError> {
        let value = self.younger_than(MAX_STALE_AGE).filter(|_| self.failed_at.is_none());
        value.ok_or(ProviderError::Unavailable)
    }
}

impl<T: Send + Sync + 'static> RefreshingCache<T> {
    /// `fetch` may block.
    pub(super) fn new(fetch: impl Fn() -> Result<T, ProviderError> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            fetch: Box::new(fetch),
            fetch_lock: Arc::default(),
            state: Mutex::new(RefreshState {
                value: None,
                failed_at: None,
                forced_at: None,
            }),
        })
    }

    /// Returns the cached value. Waits for the provider only if there is no usable value.
    pub(super) async fn get(self: &Arc<Self>) -> Result<Arc<T>, ProviderError> {
        let usable = self.state.lock().younger_than(MAX_STALE_AGE);
        let Some(value) = usable else {
            return self.fetch_if(|state| state.younger_than(MAX_STALE_AGE).is_none()).await;
        };
        let is_due = {
            let state = self.state.lock();
            state.younger_than(REFRESH_AFTER).is_none() && !state.has_just_failed()
        };
        if is_due && let Ok(guard) = self.fetch_lock.clone().try_lock_owned() {
            let cache = self.clone();
            tokio::task::spawn_blocking(move || cache.refresh(guard));
        }
        Ok(value)
    }

    /// Returns a value fetched at or after `requested_at`. Any client can trigger this, so it fetches at most once per
    /// `min_interval`, and otherwise returns the last value. A call without `min_interval` does not count toward that
    /// limit.
    pub(super) async fn get_since(
        self: &Arc<Self>,
        requested_at: Instant,
        min_interval: Option<Duration>,
    ) -> Result<Arc<T>, ProviderError> {
        self.fetch_if(|state| {
            let is_new = state.value.as_ref().is_some_and(|(_, time)| *time >= requested_at);
            let is_rate_limited = min_interval
                .zip(state.forced_at)
                .is_some_and(|(min_interval, time)| time.elapsed() < min_interval);
            let is_due = !is_new && !is_rate_limited;
            if is_due && min_interval.is_some() {
                state.forced_at = Some(Instant::now());
            }
            is_due
        })
        .await
    }

    /// `is_due` is evaluated after the fetch lock is acquired, because the previous holder may already have fetched the
    /// value.
    async fn fetch_if(
        self: &Arc<Self>,
        is_due: impl FnOnce(&mut RefreshState<T>) -> bool,
    ) -> Result<Arc<T>, ProviderError> {
        let guard = self.fetch_lock.clone().lock_owned().await;
        let is_due = {
            let mut state = self.state.lock();
            !state.has_just_failed() && is_due(&mut state)
        };
        if is_due {
            // The guard moves into the task, so that the fetch completes and is recorded even if the client
            // disconnects.
            let cache = self.clone();
            let fetched = tokio::task::spawn_blocking(move || cache.refresh(guard)).await;
            fetched.map_err(|_| ProviderError::Unavailable)?;
        }
        self.state.lock().last_result()
    }

    fn refresh(&self, _guard: OwnedMutexGuard<()>) {
        let started_at = Instant::now();
        let fetched = (self.fetch)();
        let mut state = self.state.lock();
        state.failed_at = fetched.is_err().then(Instant::now);
        if let Ok(value) = fetched {
            state.value = Some((Arc::new(value), started_at));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
    use tokio::time::advance;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Returns a cache whose provider responds with the number of the fetch, unless it is down.
    fn counting_cache() -> (Arc<RefreshingCache<u32>>, Arc<AtomicU32>, Arc<AtomicBool>) {
        let fetches = Arc::new(AtomicU32::new(0));
        let down = Arc::new(AtomicBool::new(false));
        let counted = fetches.clone();
        let is_down = down.clone();
        let cache = RefreshingCache::new(move || {
            let number = counted.fetch_add(1, SeqCst) + 1;
            (!is_down.load(SeqCst))
                .then_some(number)
                .ok_or(ProviderError::Unavailable)
        });
        (cache, fetches, down)
    }

    async fn force_refresh(cache: &Arc<RefreshingCache<u32>>, min_interval: Option<Duration>) -> u32 {
        advance(Duration::from_millis(1)).await;
        *cache.get_since(Instant::now(), min_interval).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_fetch() {
        let (cache, fetches, _) = counting_cache();
        let all = futures::future::join_all((0..50).map(|_| cache.get())).await;
        assert!(all.into_iter().all(|value| *value.unwrap() == 1));
        assert_eq!(fetches.load(SeqCst), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn forced_refreshes_are_rate_limited() {
        let (cache, _, _) = counting_cache();
        cache.get().await.unwrap();
        for _ in 0..1000 {
            assert_eq!(force_refresh(&cache, Some(MINUTE)).await, 2);
        }
        assert_eq!(force_refresh(&cache, None).await, 3);
        advance(MINUTE).await;
        assert_eq!(force_refresh(&cache, Some(MINUTE)).await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn value_is_refreshed_hourly_and_survives_an_outage_for_a_day() {
        let (cache, fetches, down) = counting_cache();
        let settled = async || {
            let value = cache.get().await.map(|value| *value);
            drop(cache.fetch_lock.lock().await);
            value
        };
        assert_eq!(settled().await, Ok(1));
        advance(REFRESH_AFTER).await;
        assert_eq!((settled().await, settled().await), (Ok(1), Ok(2)));
        down.store(true, SeqCst);
        advance(MAX_STALE_AGE - MINUTE).await;
        assert_eq!((settled().await, settled().await), (Ok(2), Ok(2)));
        assert_eq!(fetches.load(SeqCst), 3);
        advance(MINUTE).await;
        assert_eq!(settled().await, Err(ProviderError::Unavailable));
        down.store(false, SeqCst);
        advance(FAILURE_BACKOFF).await;
        assert_eq!(settled().await, Ok(5));
    }

    #[tokio::test]
    async fn hanging_fetch_does_not_block_reads_of_the_cached_value() {
        let (release, released) = std::sync::mpsc::sync_channel(1);
        let released = Mutex::new(released);
        let cache = RefreshingCache::new(move || released.lock().recv().map_err(|_| ProviderError::Unavailable));
        release.send(1).unwrap();
        assert_eq!(*cache.get().await.unwrap(), 1);
        let mut refresh = Box::pin(cache.get_since(Instant::now() + MINUTE, None));
        assert!(futures::poll!(&mut refresh).is_pending());
        // The runtime has only this thread.
        assert_eq!(*cache.get().await.unwrap(), 1);
        release.send(2).unwrap();
        assert_eq!(*refresh.await.unwrap(), 2);
    }
}
