//! Something that is fetched from a provider at its first use, and kept. One fetch runs at a time, on a thread that may block. Whoever
//! can do with what is kept never waits for it.

use super::error::ProviderError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// After this time it is fetched anew, while it is still used.
const FRESH: Duration = Duration::from_secs(3600);
/// How long it counts while the provider is away.
const USABLE: Duration = Duration::from_secs(24 * 3600);
/// How long a provider is left alone after a failure.
pub(super) const AFTER_FAILURE: Duration = Duration::from_secs(2);

type Fetch<T> = Box<dyn Fn() -> Result<T, ProviderError> + Send + Sync>;

pub(super) struct Kept<T> {
    fetch: Fetch<T>,
    /// Held by whoever fetches
    turn: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// With the time at which its fetch began
    value: Option<(Arc<T>, Instant)>,
    /// When the last fetch failed, if it did
    failed: Option<Instant>,
    /// When somebody last had it fetched before its time
    searched: Option<Instant>,
}

impl<T> State<T> {
    fn younger_than(&self, age: Duration) -> Option<Arc<T>> {
        let value = self.value.as_ref().filter(|(_, at)| at.elapsed() < age);
        value.map(|(value, _)| value.clone())
    }

    fn has_just_failed(&self) -> bool {
        self.failed.is_some_and(|at| at.elapsed() < AFTER_FAILURE)
    }

    /// What the last fetch came to.
    fn outcome(&self) -> Result<Arc<T>, ProviderError> {
        let value = self.younger_than(USABLE).filter(|_| self.failed.is_none());
        value.ok_or(ProviderError::Away)
    }
}

impl<T: Send + Sync + 'static> Kept<T> {
    /// `fetch` may block.
    pub(super) fn new(fetch: impl Fn() -> Result<T, ProviderError> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            fetch: Box::new(fetch),
            turn: Arc::default(),
            state: Mutex::new(State {
                value: None,
                failed: None,
                searched: None,
            }),
        })
    }

    /// What is kept. It waits for the provider only if there is nothing.
    pub(super) async fn get(self: &Arc<Self>) -> Result<Arc<T>, ProviderError> {
        let usable = self.state.lock().younger_than(USABLE);
        let Some(value) = usable else {
            return self.fetched_if(|state| state.younger_than(USABLE).is_none()).await;
        };
        let is_due = {
            let state = self.state.lock();
            state.younger_than(FRESH).is_none() && !state.has_just_failed()
        };
        if is_due && let Ok(turn) = self.turn.clone().try_lock_owned() {
            let kept = self.clone();
            tokio::task::spawn_blocking(move || kept.renew(turn));
        }
        Ok(value)
    }

    /// What the provider has had since `asked`. Anybody can ask for that, so it is fetched at most once in `pause`; in between it is what
    /// was fetched last. Without a pause the call does not count against those with one.
    pub(super) async fn since(
        self: &Arc<Self>,
        asked: Instant,
        pause: Option<Duration>,
    ) -> Result<Arc<T>, ProviderError> {
        self.fetched_if(|state| {
            let is_new = state.value.as_ref().is_some_and(|(_, at)| *at >= asked);
            let must_pause = pause
                .zip(state.searched)
                .is_some_and(|(pause, at)| at.elapsed() < pause);
            let is_due = !is_new && !must_pause;
            if is_due && pause.is_some() {
                state.searched = Some(Instant::now());
            }
            is_due
        })
        .await
    }

    /// `is_due` is asked when it is the caller's turn: whoever had it before may have fetched what is needed.
    async fn fetched_if(self: &Arc<Self>, is_due: impl FnOnce(&mut State<T>) -> bool) -> Result<Arc<T>, ProviderError> {
        let turn = self.turn.clone().lock_owned().await;
        let is_due = {
            let mut state = self.state.lock();
            !state.has_just_failed() && is_due(&mut state)
        };
        if is_due {
            // The turn goes along: the fetch goes on, and counts, when the client is gone.
            let kept = self.clone();
            let fetched = tokio::task::spawn_blocking(move || kept.renew(turn)).await;
            fetched.map_err(|_| ProviderError::Away)?;
        }
        self.state.lock().outcome()
    }

    fn renew(&self, _turn: OwnedMutexGuard<()>) {
        let began = Instant::now();
        let fetched = (self.fetch)();
        let mut state = self.state.lock();
        state.failed = fetched.is_err().then(Instant::now);
        if let Ok(value) = fetched {
            state.value = Some((Arc::new(value), began));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
    use tokio::time::advance;

    const MINUTE: Duration = Duration::from_secs(60);

    /// A provider that answers with the number of the fetch, unless it is away.
    fn counting() -> (Arc<Kept<u32>>, Arc<AtomicU32>, Arc<AtomicBool>) {
        let (fetches, away) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicBool::new(false)));
        let (counted, is_away) = (fetches.clone(), away.clone());
        let kept = Kept::new(move || {
            let number = counted.fetch_add(1, SeqCst) + 1;
            (!is_away.load(SeqCst)).then_some(number).ok_or(ProviderError::Away)
        });
        (kept, fetches, away)
    }

    async fn search(kept: &Arc<Kept<u32>>, pause: Option<Duration>) -> u32 {
        advance(Duration::from_millis(1)).await;
        *kept.since(Instant::now(), pause).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn many_who_ask_at_once_cause_one_fetch() {
        let (kept, fetches, _) = counting();
        let all = futures::future::join_all((0..50).map(|_| kept.get())).await;
        assert!(all.into_iter().all(|value| *value.unwrap() == 1));
        assert_eq!(fetches.load(SeqCst), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn strangers_have_it_fetched_once_a_minute() {
        let (kept, _, _) = counting();
        kept.get().await.unwrap();
        for _ in 0..1000 {
            assert_eq!(search(&kept, Some(MINUTE)).await, 2);
        }
        assert_eq!(search(&kept, None).await, 3);
        advance(MINUTE).await;
        assert_eq!(search(&kept, Some(MINUTE)).await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_renewed_each_hour_and_counts_for_a_day_without_the_provider() {
        let (kept, fetches, away) = counting();
        let settled = async || {
            let value = kept.get().await.map(|value| *value);
            drop(kept.turn.lock().await);
            value
        };
        assert_eq!(settled().await, Ok(1));
        advance(FRESH).await;
        assert_eq!((settled().await, settled().await), (Ok(1), Ok(2)));
        away.store(true, SeqCst);
        advance(USABLE - MINUTE).await;
        assert_eq!((settled().await, settled().await), (Ok(2), Ok(2)));
        assert_eq!(fetches.load(SeqCst), 3);
        advance(MINUTE).await;
        assert_eq!(settled().await, Err(ProviderError::Away));
        away.store(false, SeqCst);
        advance(AFTER_FAILURE).await;
        assert_eq!(settled().await, Ok(5));
    }

    #[tokio::test]
    async fn a_fetch_that_hangs_holds_up_nobody_who_has_a_value() {
        let (release, released) = std::sync::mpsc::sync_channel(1);
        let released = Mutex::new(released);
        let kept = Kept::new(move || released.lock().recv().map_err(|_| ProviderError::Away));
        release.send(1).unwrap();
        assert_eq!(*kept.get().await.unwrap(), 1);
        let mut search = Box::pin(kept.since(Instant::now() + MINUTE, None));
        assert!(futures::poll!(&mut search).is_pending());
        // The runtime has this one thread.
        assert_eq!(*kept.get().await.unwrap(), 1);
        release.send(2).unwrap();
        assert_eq!(*search.await.unwrap(), 2);
    }
}
