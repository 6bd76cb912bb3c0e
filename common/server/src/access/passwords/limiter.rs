//! Fair scheduling of password checks. Each address has at most one check in the shared queue, so a client that sends
//! any number of wrong passwords delays other clients by at most one check.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of concurrent checks, so that unauthenticated clients cannot occupy all CPUs.
const MAX_CONCURRENT_CHECKS: usize = 2;
/// Number of tracked addresses at which idle ones are evicted.
const MAX_TRACKED_PEERS: usize = 1_000;

/// Limits concurrent password checks, globally and per address.
pub(super) struct PasswordCheckLimiter {
    global: Arc<Semaphore>,
    by_peer: Mutex<HashMap<IpAddr, Arc<Semaphore>>>,
}

/// Held while a password is being checked.
pub(super) struct PasswordCheckPermit {
    _global: OwnedSemaphorePermit,
    _per_peer: OwnedSemaphorePermit,
}

impl Default for PasswordCheckLimiter {
    fn default() -> Self {
        Self {
            global: Arc::new(Semaphore::new(MAX_CONCURRENT_CHECKS)),
            by_peer: Mutex::default(),
        }
    }
}

impl PasswordCheckLimiter {
    /// Waits for a permit for this address. Never returns `None`, because the semaphores are never closed.
    pub(super) async fn acquire(&self, peer: Option<IpAddr>) -> Option<PasswordCheckPermit> {
        // Acquire the per-peer permit first, so that each peer has at most one check in the global queue.
        let peer_permit = self.peer_semaphore(network(peer)).acquire_owned().await.ok()?;
        let global_permit = self.global.clone().acquire_owned().await.ok()?;
        Some(PasswordCheckPermit {
            _global: global_permit,
            _per_peer: peer_permit,
        })
    }

    fn peer_semaphore(&self, peer: IpAddr) -> Arc<Semaphore> {
        let mut by_peer = self.by_peer.lock();
        if by_peer.len() >= MAX_TRACKED_PEERS {
            by_peer.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        }
        let semaphore = by_peer.entry(peer).or_insert_with(|| Arc::new(Semaphore::new(1)));
        semaphore.clone()
    }
}

/// Returns the part of an address that its owner cannot change freely. With IPv6, every client has a whole /64 network.
fn network(peer: Option<IpAddr>) -> IpAddr {
    match peer.map(|peer| peer.to_canonical()) {
        None => Ipv4Addr::UNSPECIFIED.into(),
        Some(IpAddr::V6(addr)) => {
            let [a, b, c, d, ..] = addr.segments();
            [a, b, c, d, 0, 0, 0, 0].into()
        }
        Some(addr) => addr,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn flood_from_one_peer_does_not_block_others() {
        let limiter = PasswordCheckLimiter::default();
        let peer = |text: &str| Some(text.parse().unwrap());
        let eve = peer("2001:db8::1");
        let bob = peer("192.0.2.1");
        let first = limiter.acquire(eve).now_or_never().flatten().expect("a turn");
        let mut others: Vec<_> = (2..100)
            .map(|n| Box::pin(limiter.acquire(peer(&format!("2001:db8::{n}")))))
            .collect();
        assert!(others.iter_mut().all(|other| other.now_or_never().is_none()));
        let second = limiter.acquire(bob).now_or_never().flatten().expect("a turn");
        // All global permits are in use.
        let mut third = Box::pin(limiter.acquire(peer("192.0.2.2")));
        assert!((&mut third).now_or_never().is_none());
        drop((first, second));
        assert!(third.now_or_never().is_some());
    }

    #[test]
    fn idle_addresses_are_evicted() {
        let limiter = PasswordCheckLimiter::default();
        let held = limiter.peer_semaphore([10, 0, 0, 0].into());
        for n in 0..3 * MAX_TRACKED_PEERS as u32 {
            limiter.peer_semaphore(Ipv4Addr::from(n).into());
        }
        assert!(limiter.by_peer.lock().len() <= MAX_TRACKED_PEERS);
        assert!(Arc::ptr_eq(&held, &limiter.peer_semaphore([10, 0, 0, 0].into())));
    }
}
