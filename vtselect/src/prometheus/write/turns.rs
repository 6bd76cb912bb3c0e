//! Which of several select nodes writes. The storage nodes remember it, and until when all is written, so that another node goes on
//! where the last one ended.

use common::cluster::{ClusterView, Duty};
use parking_lot::Mutex;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The unit of the times below.
const PACE: Duration = Duration::from_secs(1);
/// How often a node says that it still writes.
const RENEWAL: u32 = 15;
/// Who could not say so for this long writes no more. Requests that are under way then end within [`super::sender::TIMEOUT`].
const TURN: u32 = 45;
/// Who has not heard of the writing node for this long takes its place: longer than both together, as clocks run at different speeds.
const SILENCE: u32 = 90;
/// How long a storage node may take to answer.
const ANSWER: u32 = 8;

/// This node, as one of those that may write.
pub(super) struct Turns {
    pub(super) view: Arc<dyn ClusterView>,
    /// Names this process
    pub(super) own: u64,
    pub(super) pace: Duration,
}

/// This node writes.
pub(super) struct Turn<'t> {
    turns: &'t Turns,
    known: Mutex<TurnState>,
    /// Held by who asks: a question follows the answer to the last one
    asking: tokio::sync::Mutex<()>,
}

/// What is known of a turn.
struct TurnState {
    duty: Duty,
    /// When it was asked what the last answer confirmed
    confirmed: Instant,
    /// Since when nobody has answered. The first of these questions may have been carried out
    asked: Option<Instant>,
}

impl Turns {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Self {
        let own = RandomState::new().build_hasher().finish().max(1);
        Self { view, own, pace: PACE }
    }

    /// Waits until no other node writes.
    pub(super) async fn take(&self) -> Turn<'_> {
        let (mut last, mut since) = (None, Instant::now());
        let (mut asked, mut is_told) = (None, false);
        loop {
            let seen = self.view.state().map(|state| state.duty);
            if seen != last {
                (last, since) = (seen, Instant::now());
            }
            let is_free = |duty: &Duty| {
                // An earlier question may have been carried out without an answer.
                [0, self.own].contains(&duty.holder) || since.elapsed() >= self.pace * SILENCE
            };
            if let Some(duty) = seen.filter(is_free) {
                let confirmed = *asked.get_or_insert_with(Instant::now);
                match self.ask(duty).await {
                    Ok(duty) if duty.holder == self.own => {
                        let known = TurnState {
                            duty,
                            confirmed,
                            asked: None,
                        };
                        return Turn {
                            turns: self,
                            known: Mutex::new(known),
                            asking: Default::default(),
                        };
                    }
                    // Another one was faster, or this node had not heard of it.
                    Ok(_) => (asked, since) = (None, Instant::now()),
                    Err(error) if !is_told => {
                        tracing::warn!(%error, "cannot determine which node holds the remote write lease; retrying");
                        is_told = true;
                    }
                    Err(_) => {}
                }
            }
            sleep(self.pace).await;
        }
    }

    /// Asks for the duty after the beat that `duty` has. How it is then; the last error where no storage node says so.
    async fn ask(&self, duty: Duty) -> Result<Duty, String> {
        let wanted = Duty {
            holder: self.own,
            ..duty
        };
        let mut last = "no storage node has been discovered".to_owned();
        let state = self.view.state();
        let members = state.iter().flat_map(|state| state.members.keys());
        for node in members.filter_map(|id| self.view.node(*id)) {
            match timeout(self.pace * ANSWER, node.take_duty(wanted)).await {
                Ok(Ok(duty)) => return Ok(duty),
                Ok(Err(error)) => last = error.to_string(),
                Err(_) => last = "a storage node is not responding".to_owned(),
            }
        }
        Err(last)
    }
}

impl Turn<'_> {
    /// Until when all is written, in milliseconds; `None` where nothing ever was.
    pub(super) fn until(&self) -> Option<i64> {
        let until = self.known.lock().duty.until;
        i64::try_from(until).ok().filter(|until| *until > 0)
    }

    fn is_own(&self) -> bool {
        let known = self.known.lock();
        known.duty.holder == self.turns.own && known.confirmed.elapsed() < self.turns.pace * TURN
    }

    /// Has the storage nodes remember that all before this time is written. Where the turn is over it never ends.
    pub(super) async fn written(&self, until: i64) {
        while !self.renew(Some(until)).await {
            sleep(self.turns.pace).await;
        }
        if !self.is_own() {
            std::future::pending().await
        }
    }

    /// Keeps the turn, and waits until it is over.
    pub(super) async fn over(&self) {
        while self.is_own() {
            let confirmed = self.known.lock().confirmed;
            if confirmed.elapsed() >= self.turns.pace * RENEWAL {
                // What comes of it is looked at above.
                let _ = timeout_at(confirmed + self.turns.pace * TURN, self.renew(None)).await;
            }
            sleep(self.turns.pace).await;
        }
    }

    /// Says that this node writes, and how far it came. Whether the storage nodes remember that, or the turn is over.
    async fn renew(&self, until: Option<i64>) -> bool {
        let _asking = self.asking.lock().await;
        if !self.is_own() {
            return true;
        }
        let (duty, asked) = {
            let mut known = self.known.lock();
            (known.duty, *known.asked.get_or_insert_with(Instant::now))
        };
        let until = until.and_then(|until| u64::try_from(until).ok());
        let until = until.unwrap_or(duty.until);
        let Ok(duty) = self.turns.ask(Duty { until, ..duty }).await else {
            return false;
        };
        *self.known.lock() = TurnState {
            duty,
            confirmed: asked,
            asked: None,
        };
        duty.until >= until
    }
}
