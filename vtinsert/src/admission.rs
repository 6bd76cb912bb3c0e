//! Admission control: limits the number of concurrent requests and the memory they use. A request waits a bounded time
//! for either resource and is then rejected, so overload produces errors instead of a growing queue.

use crate::error::InsertError;
use common_plan::contract::WriteError;
use metrics::{Counter, Gauge};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Number of bytes per memory permit. Every request holds at least one permit.
const BYTES_PER_PERMIT: usize = 64 << 10;

/// Retry delay sent to a client that is rejected because of overload.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Concurrency and memory limits shared by all receivers.
#[derive(Clone)]
pub(crate) struct AdmissionController {
    concurrency: Arc<Semaphore>,
    memory: Arc<Semaphore>,
    /// Total number of memory permits, free or in use.
    total_memory_permits: usize,
    max_wait: Duration,
    gauges: Arc<AdmissionMetrics>,
}

struct AdmissionMetrics {
    requests: Gauge,
    bytes: Gauge,
    limit_reached: Counter,
    limit_timeout: Counter,
}

/// Permit to process one request. Released on drop.
pub(crate) struct InsertPermit {
    _permit: OwnedSemaphorePermit,
    gauges: Arc<AdmissionMetrics>,
}

/// Memory reserved for one request. Released on drop.
pub(crate) struct RequestMemory {
    admission: AdmissionController,
    permit: Option<OwnedSemaphorePermit>,
}

impl AdmissionController {
    /// Allows at most `max_requests` concurrent requests, using at most `max_bytes` of memory in total.
    pub(crate) fn new(max_requests: usize, max_bytes: usize, max_wait: Duration) -> Self {
        let gauges = AdmissionMetrics {
            requests: metrics::gauge!("vt_concurrent_insert_current"),
            bytes: metrics::gauge!("vt_insert_bytes_in_flight"),
            limit_reached: metrics::counter!("vt_concurrent_insert_limit_reached_total"),
            limit_timeout: metrics::counter!("vt_concurrent_insert_limit_timeout_total"),
        };
        metrics::gauge!("vt_concurrent_insert_capacity").set(max_requests as f64);
        let total_memory_permits = permits_for(max_bytes).clamp(1, Semaphore::MAX_PERMITS);
        Self {
            concurrency: Arc::new(Semaphore::new(max_requests.clamp(1, Semaphore::MAX_PERMITS))),
            memory: Arc::new(Semaphore::new(total_memory_permits)),
            total_memory_permits,
            max_wait,
            gauges: Arc::new(gauges),
        }
    }

    /// Waits for a concurrency permit.
    pub(crate) async fn acquire_permit(&self) -> Result<InsertPermit, InsertError> {
        let permit = self
            .acquire(
                &self.concurrency,
                1,
                "too many concurrent requests (--maxConcurrentInserts)",
            )
            .await?;
        self.gauges.requests.increment(1);
        Ok(InsertPermit {
            _permit: permit,
            gauges: self.gauges.clone(),
        })
    }

    /// Returns an empty memory reservation.
    pub(crate) fn new_reservation(&self) -> RequestMemory {
        RequestMemory {
            admission: self.clone(),
            permit: None,
        }
    }

    async fn acquire(
        &self,
        semaphore: &Arc<Semaphore>,
        permits: u32,
        reason: &str,
    ) -> Result<OwnedSemaphorePermit, InsertError> {
        if let Ok(permit) = semaphore.clone().try_acquire_many_owned(permits) {
            return Ok(permit);
        }
        self.gauges.limit_reached.increment(1);
        match tokio::time::timeout(self.max_wait, semaphore.clone().acquire_many_owned(permits)).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(self.reject(reason)),
        }
    }

    fn reject(&self, reason: &str) -> InsertError {
        self.gauges.limit_timeout.increment(1);
        InsertError::Write(WriteError::Overloaded {
            reason: reason.to_owned(),
            retry_after: RETRY_AFTER,
        })
    }
}

const MEMORY_LIMIT_MESSAGE: &str = "in-flight requests use too much memory (--insert.maxInflightBytes)";

impl RequestMemory {
    /// Grows the reservation to `bytes`, waiting for other requests to release memory if necessary.
    pub(crate) async fn grow_to(&mut self, bytes: usize) -> Result<(), InsertError> {
        if let Some(needed) = self.missing_permits(bytes) {
            let permit = self
                .admission
                .acquire(&self.admission.memory, needed, MEMORY_LIMIT_MESSAGE)
                .await?;
            self.add(permit, needed);
        }
        Ok(())
    }

    /// Grows the reservation by `bytes` or fails immediately. For use on threads that must not wait.
    pub(crate) fn try_add(&mut self, bytes: usize) -> Result<(), InsertError> {
        let held = self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) * BYTES_PER_PERMIT;
        if let Some(needed) = self.missing_permits(held.saturating_add(bytes)) {
            match self.admission.memory.clone().try_acquire_many_owned(needed) {
                Ok(permit) => self.add(permit, needed),
                Err(_) => return Err(self.admission.reject(MEMORY_LIMIT_MESSAGE)),
            }
        }
        Ok(())
    }

    /// True if [`Self::try_add`] could succeed when no other request holds any memory.
    pub(crate) fn could_ever_add(&self, bytes: usize) -> bool {
        let held = self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        held.saturating_add(permits_for(bytes)) <= self.admission.total_memory_permits
    }

    /// Returns the number of additional permits needed to grow the reservation to `bytes`, if any.
    fn missing_permits(&self, bytes: usize) -> Option<u32> {
        let held = self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let needed = permits_for(bytes).saturating_sub(held);
        (needed > 0).then(|| u32::try_from(needed).unwrap_or(u32::MAX))
    }

    fn add(&mut self, permit: OwnedSemaphorePermit, permits: u32) {
        self.admission
            .gauges
            .bytes
            .increment(f64::from(permits) * BYTES_PER_PERMIT as f64);
        match &mut self.permit {
            Some(held) => held.merge(permit),
            None => self.permit = Some(permit),
        }
    }
}

fn permits_for(bytes: usize) -> usize {
    bytes.div_ceil(BYTES_PER_PERMIT)
}

impl Drop for InsertPermit {
    fn drop(&mut self) {
        self.gauges.requests.decrement(1);
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        if let Some(permit) = &self.permit {
            self.admission
                .gauges
                .bytes
                .decrement((permit.num_permits() * BYTES_PER_PERMIT) as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_overload<T>(result: Result<T, InsertError>) -> bool {
        matches!(result, Err(InsertError::Write(WriteError::Overloaded { .. })))
    }

    #[tokio::test]
    async fn permit_is_released_on_drop() {
        let admission = AdmissionController::new(1, BYTES_PER_PERMIT, Duration::from_millis(1));
        let permit = admission.acquire_permit().await.unwrap();
        assert!(is_overload(admission.acquire_permit().await));
        drop(permit);
        assert!(admission.acquire_permit().await.is_ok());
    }

    #[tokio::test]
    async fn waiting_request_gets_the_released_permit() {
        let admission = AdmissionController::new(1, BYTES_PER_PERMIT, Duration::from_secs(60));
        let permit = admission.acquire_permit().await.unwrap();
        let waiting = tokio::spawn({
            let admission = admission.clone();
            async move { admission.acquire_permit().await.is_ok() }
        });
        tokio::task::yield_now().await;
        drop(permit);
        assert!(waiting.await.unwrap());
    }

    #[tokio::test]
    async fn memory_is_reserved_in_whole_permits_and_released() {
        let admission = AdmissionController::new(1, 4 * BYTES_PER_PERMIT, Duration::from_millis(1));
        let mut first = admission.new_reservation();
        first.grow_to(2 * BYTES_PER_PERMIT + 1).await.unwrap();
        first.grow_to(3 * BYTES_PER_PERMIT).await.unwrap();
        let mut second = admission.new_reservation();
        second.grow_to(1).await.unwrap();
        assert!(is_overload(second.grow_to(BYTES_PER_PERMIT + 1).await));
        assert!(is_overload(second.try_add(1)));
        drop(first);
        second.try_add(3 * BYTES_PER_PERMIT).unwrap();
    }
}
