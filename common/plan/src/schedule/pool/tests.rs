use super::*;
use crate::contract::QueryMemoryPool;
use crate::schedule::{maybe_yield, reserve_memory, while_blocked, with_memory_scope};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

/// Anything that takes longer than this has failed.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

fn light() -> QueryContext {
    QueryContext::new(TEST_TIMEOUT, usize::MAX)
}

/// Returns a query that has already used a lot of CPU time, so it gets no extra thread while others run.
fn heavy() -> QueryContext {
    let context = light();
    context.usage().add_cpu(Duration::from_secs(10));
    context
}

const TENANT: TenantId = TenantId(0);

/// Runs until `flag` is set, or returns the error that ends the query.
fn work_until(flag: &AtomicBool) -> Result<(), QueryError> {
    while !flag.load(Ordering::Acquire) {
        maybe_yield()?;
    }
    Ok(())
}

#[test]
fn dropping_the_pool_finishes_all_jobs() {
    let done = Arc::new(AtomicUsize::new(0));
    let pool = QueryThreadPool::new("test", 3).unwrap();
    assert_eq!(pool.threads(), 3);
    for number in 0..100 {
        let done = done.clone();
        let query = if number % 2 == 0 { light() } else { heavy() };
        pool.spawn(TENANT, &query, move || {
            done.fetch_add(1, Ordering::Relaxed);
        });
    }
    drop(pool);
    assert_eq!(done.load(Ordering::Relaxed), 100);
}

#[tokio::test]
async fn queries_on_one_thread_are_interleaved() {
    for other in [light(), heavy()] {
        let pool = QueryThreadPool::new("test", 1).unwrap();
        let (started, has_started) = oneshot::channel();
        let ended = Arc::new(AtomicBool::new(false));
        let flag = ended.clone();
        let (sender, first) = oneshot::channel();
        pool.spawn(TENANT, &heavy(), move || {
            let _ = started.send(());
            // Finishes only after the other query has run.
            let _ = sender.send(work_until(&flag));
        });
        has_started.await.unwrap();
        let done = pool.execute(TENANT, &other, move || ended.store(true, Ordering::Release));
        done.await.unwrap();
        first.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn cancelled_query_stops_at_its_next_yield_point() {
    let pool = QueryThreadPool::new("test", 1).unwrap();
    let query = heavy();
    let (started, has_started) = oneshot::channel();
    let never = AtomicBool::new(false);
    let (sender, outcome) = oneshot::channel();
    pool.spawn(TENANT, &query, move || {
        let _ = started.send(());
        let _ = sender.send(work_until(&never));
    });
    has_started.await.unwrap();
    query.cancel();
    assert!(matches!(outcome.await.unwrap(), Err(QueryError::Cancelled)));
    let cancelled = query.clone();
    let steps = pool.execute(TENANT, &query, move || {
        cancelled.cancel();
        (0..).take_while(|_| maybe_yield().is_ok()).count()
    });
    assert_eq!(steps.await.unwrap(), 0);
}

#[test]
fn blocked_job_frees_its_concurrency_slot() {
    let pool = QueryThreadPool::new("test", 1).unwrap();
    let (sender, receiver) = mpsc::channel();
    let (done, is_done) = mpsc::channel();
    pool.spawn(TENANT, &heavy(), move || {
        done.send(while_blocked(|| receiver.recv_timeout(TEST_TIMEOUT)))
            .unwrap();
    });
    pool.spawn(TENANT, &heavy(), move || sender.send(7).unwrap());
    assert_eq!(is_done.recv().unwrap(), Ok(7));
}

#[test]
fn helpers_run_in_parallel_and_their_cpu_time_is_counted() {
    let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
    pool.spawn_helper(|| panic!("a helper must not run outside a query"));
    let query = light();
    let barrier = Arc::new(std::sync::Barrier::new(2));
    let inner = pool.clone();
    let helper_barrier = barrier.clone();
    let (done, is_done) = mpsc::channel();
    pool.spawn(TENANT, &query, move || {
        inner.spawn_helper(move || {
            helper_barrier.wait();
        });
        barrier.wait();
        drop(inner);
        done.send(()).unwrap();
    });
    is_done.recv().unwrap();
    // Only dropping the last handle joins the threads, which record their CPU time after their jobs.
    drop(Arc::into_inner(pool).unwrap());
    assert!(query.usage().cpu() > Duration::ZERO);
}

#[tokio::test]
async fn queries_that_do_not_fit_in_memory_together_run_sequentially() {
    const QUERIES: usize = 8;
    let pool = QueryThreadPool::new("test", 2).unwrap();
    let memory = Arc::new(QueryMemoryPool::new(1_000, 500, 1_000, "--memory", None));
    let started = Arc::new(AtomicUsize::new(0));
    let run_query = async |_| {
        let query = QueryContext::with_memory_pool(TEST_TIMEOUT, usize::MAX, memory.clone());
        let started = started.clone();
        let work = move || {
            started.fetch_add(1, Ordering::Relaxed);
            while started.load(Ordering::Relaxed) < QUERIES {
                maybe_yield()?;
            }
            for _ in 0..500 {
                reserve_memory(1, "a test")?;
                while_blocked(std::thread::yield_now);
            }
            Ok::<_, QueryError>(())
        };
        pool.execute(TENANT, &query, work).await.unwrap()
    };
    let outcomes = futures::future::join_all((0..QUERIES).map(run_query)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[test]
fn rejected_query_exits_without_waiting_for_heavy_queries() {
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let memory = Arc::new(QueryMemoryPool::new(1_000, 400, 1_000, "--memory", None).with_process_full_check(|| true));
    let [oldest, rejected] = [(); 2].map(|()| QueryContext::with_memory_pool(2 * TEST_TIMEOUT, 400, memory.clone()));
    rejected.usage().add_cpu(Duration::from_secs(10));
    let (exited, has_exited) = mpsc::channel();
    let (done, is_done) = mpsc::channel();
    let inner = pool.clone();
    pool.spawn(TENANT, &rejected, move || {
        // This job takes the only slot once it is free, and keeps it until the rejected query has exited.
        inner.spawn(TENANT, &heavy(), move || {
            done.send(has_exited.recv_timeout(TEST_TIMEOUT)).unwrap();
        });
        drop(inner);
        oldest.reserve(300, "a test").unwrap();
        assert!(!oldest.must_wait_for_memory());
        let _ = exited.send(reserve_memory(300, "a test"));
    });
    let outcome = is_done.recv().unwrap();
    assert!(matches!(outcome, Ok(Err(QueryError::Overloaded(_)))), "{outcome:?}");
}

#[tokio::test]
async fn memory_scope_releases_its_reservations_when_it_ends() {
    let pool = QueryThreadPool::new("test", 1).unwrap();
    let query = QueryContext::new(TEST_TIMEOUT, 100);
    let context = query.clone();
    let work = move || {
        reserve_memory(10, "a").unwrap();
        let rejected = with_memory_scope(|| {
            reserve_memory(80, "b").unwrap();
            assert_eq!(context.memory_used(), 90);
            with_memory_scope(|| reserve_memory(20, "c"))
        });
        assert!(matches!(rejected, Err(QueryError::OverBudget { .. })));
        context.memory_used()
    };
    assert_eq!(pool.execute(TENANT, &query, work).await.unwrap(), 10);
    // The thread releases the remaining memory after it has sent the result.
    drop(pool);
    assert_eq!(query.memory_used(), 0);
    assert!(reserve_memory(1_000, "no query").is_ok());
}
