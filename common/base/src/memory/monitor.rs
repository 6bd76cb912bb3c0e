//! Watches the resident memory of the process. It includes what no consumer counts, such as the buffers of connections
//! and merges, and the pages that the allocator keeps for reuse.

use super::available::{available_memory, resident_memory};
use super::config::MemoryConfig;
use crate::config::ByteSize;
use metrics::Gauge;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The process is under pressure if less than this share of its budget is free, which the work in progress may need.
const HEADROOM_PERCENT: u64 = 30;
/// That work does not grow with the budget. Large caches may therefore fill most of a large one.
const MAX_HEADROOM_BYTES: u64 = 512 << 20;

/// A busy process allocates about a megabyte per millisecond.
const NEAR_LIMIT_INTERVAL: Duration = Duration::from_millis(10);
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// A container's limit can change while it runs.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Global like the allocator, whose state they describe.
static IS_NEARLY_FULL: AtomicBool = AtomicBool::new(false);
static IS_EXHAUSTED: AtomicBool = AtomicBool::new(false);

/// True while the process should take on less work. Always false if no monitor runs.
pub fn is_memory_nearly_full() -> bool {
    IS_NEARLY_FULL.load(Ordering::Relaxed)
}

/// True while taking on less work has not been enough, so the process should give up some that it has begun.
pub fn is_memory_exhausted() -> bool {
    IS_EXHAUSTED.load(Ordering::Relaxed)
}

/// Reports the budget, and starts the thread that enforces it.
///
/// # Errors
/// Fails if the thread cannot be started.
pub fn start_memory_monitor(config: &MemoryConfig, release_free_pages: fn()) -> std::io::Result<()> {
    let allowed = config.allowed();
    if allowed < config.memory_allowed_bytes {
        tracing::warn!("--memory.allowedBytes exceeds the memory of the container or machine; using {allowed}");
    }
    tracing::info!(%allowed, "memory budget");
    metrics::describe_gauge!(
        "vt_memory_allowed_bytes",
        "Memory that the process may use (--memory.allowedBytes or --memory.allowedPercent)"
    );
    metrics::describe_gauge!(
        "vt_memory_pressure",
        "1 while the process is near its memory budget, so that it admits fewer writes and large queries"
    );
    let allowed_gauge = metrics::gauge!("vt_memory_allowed_bytes");
    allowed_gauge.set(allowed.bytes() as f64);
    let pressure = metrics::gauge!("vt_memory_pressure");
    let config = config.clone();
    let monitor = move || {
        let mut allowed = allowed;
        loop {
            enforce_until(
                allowed.bytes(),
                Instant::now() + LIMIT_CHECK_INTERVAL,
                &pressure,
                release_free_pages,
            );
            // Without free file descriptors, the limit cannot be read.
            let current = available_memory().map_or(allowed, |bytes| config.allowed_within(Some(ByteSize::new(bytes))));
            if current != allowed {
                allowed = current;
                allowed_gauge.set(allowed.bytes() as f64);
                tracing::warn!(%allowed, "the memory limit has changed; caches and buffers keep their sizes until a restart");
            }
        }
    };
    std::thread::Builder::new().name("vt-memory".into()).spawn(monitor)?;
    Ok(())
}

fn enforce_until(allowed_bytes: u64, end: Instant, pressure: &Gauge, release_free_pages: fn()) {
    let headroom = (allowed_bytes / 100 * HEADROOM_PERCENT).min(MAX_HEADROOM_BYTES);
    let pressure_from = allowed_bytes - headroom;
    let exhausted_from = pressure_from + headroom / 6;
    // Reusing freed pages is faster than returning them, but they count toward a container's limit.
    let release_from = pressure_from - headroom / 3;
    let release_step = headroom / 16;
    let mut used_after_release = 0;
    let mut released_at = Instant::now();
    while Instant::now() < end {
        let mut used = resident_memory().unwrap_or(0);
        // A process that stays near its limit should not spend its time on page faults.
        let is_due = used > used_after_release + release_step || released_at.elapsed() >= IDLE_INTERVAL;
        if used >= release_from && is_due {
            release_free_pages();
            used = resident_memory().unwrap_or(0);
            used_after_release = used;
            released_at = Instant::now();
        }
        let is_nearly_full = used >= pressure_from;
        IS_NEARLY_FULL.store(is_nearly_full, Ordering::Relaxed);
        IS_EXHAUSTED.store(used >= exhausted_from, Ordering::Relaxed);
        pressure.set(u8::from(is_nearly_full));
        let is_near_limit = used + headroom >= pressure_from;
        std::thread::sleep(if is_near_limit {
            NEAR_LIMIT_INTERVAL
        } else {
            IDLE_INTERVAL
        });
    }
}
