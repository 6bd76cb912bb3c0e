//! Throttles log messages for events that may occur many times per second.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::time::{Duration, Instant};

/// Minimum interval between two messages with the same key.
const THROTTLE_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of tracked keys, and therefore of messages per interval.
const MAX_KEYS: usize = 1_000;

/// Tracks the keys that were logged in the last minute.
#[derive(Default)]
pub struct LogThrottle {
    hasher: RandomState,
    /// The time at which each key was last logged, by the hash of the key.
    last_logged: Mutex<HashMap<u64, Instant>>,
}

impl LogThrottle {
    /// True if a message with this key should be logged now. The key is then recorded as logged.
    pub fn should_log(&self, key: impl Hash) -> bool {
        let key = self.hasher.hash_one(key);
        let now = Instant::now();
        let mut last_logged = self.last_logged.lock();
        if last_logged.len() >= MAX_KEYS {
            last_logged.retain(|_, logged_at| now.duration_since(*logged_at) < THROTTLE_INTERVAL);
        }
        match last_logged.get(&key) {
            Some(logged_at) if now.duration_since(*logged_at) < THROTTLE_INTERVAL => false,
            None if last_logged.len() >= MAX_KEYS => false,
            _ => {
                last_logged.insert(key, now);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_logged_once() {
        let throttle = LogThrottle::default();
        assert!(throttle.should_log(("a", 1)) && throttle.should_log(("a", 2)) && throttle.should_log(("b", 1)));
        assert!(!throttle.should_log(("a", 1)) && !throttle.should_log(("b", 1)));
    }

    #[test]
    fn number_of_tracked_keys_is_bounded() {
        let throttle = LogThrottle::default();
        let logged = (0..3 * MAX_KEYS).filter(|sender| throttle.should_log(sender)).count();
        assert_eq!((logged, throttle.last_logged.lock().len()), (MAX_KEYS, MAX_KEYS));
    }
}
