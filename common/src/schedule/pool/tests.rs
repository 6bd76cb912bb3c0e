use super::*;
use crate::contract::SharedMemory;
use crate::schedule::{give_way, hold, idle, part};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

/// What takes longer than that has failed.
const LIMIT: Duration = Duration::from_secs(60);

fn light() -> QueryContext {
    QueryContext::new(LIMIT, usize::MAX)
}

/// A query that has used much already, so that it gets no thread beside others.
fn heavy() -> QueryContext {
    let context = light();
    context.usage().add_cpu(Duration::from_secs(10));
    context
}

const TENANT: TenantId = TenantId(0);

/// Works until `flag` is set, or gives the error that ends it.
fn work_until(flag: &AtomicBool) -> Result<(), QueryError> {
    while !flag.load(Ordering::Acquire) {
        give_way()?;
    }
    Ok(())
}

#[test]
fn all_jobs_are_done_before_the_pool_is_gone() {
    let done = Arc::new(AtomicUsize::new(0));
    let pool = WorkPool::new("test", 3).unwrap();
    assert_eq!(pool.threads(), 3);
    for number in 0..100 {
        let done = done.clone();
        let query = if number % 2 == 0 { light() } else { heavy() };
        pool.run(TENANT, &query, move || {
            done.fetch_add(1, Ordering::Relaxed);
        });
    }
    drop(pool);
    assert_eq!(done.load(Ordering::Relaxed), 100);
}

#[tokio::test]
async fn queries_on_one_thread_do_not_wait_for_each_other_to_end() {
    for other in [light(), heavy()] {
        let pool = WorkPool::new("test", 1).unwrap();
        let (begun, has_begun) = oneshot::channel();
        let ended = Arc::new(AtomicBool::new(false));
        let flag = ended.clone();
        let (sender, first) = oneshot::channel();
        pool.run(TENANT, &heavy(), move || {
            let _ = begun.send(());
            // Ends only once the other one has been worked on.
            let _ = sender.send(work_until(&flag));
        });
        has_begun.await.unwrap();
        let done = pool.done(TENANT, &other, move || ended.store(true, Ordering::Release));
        done.await.unwrap();
        first.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_cancelled_query_ends_at_its_next_step() {
    let pool = WorkPool::new("test", 1).unwrap();
    let query = heavy();
    let (begun, has_begun) = oneshot::channel();
    let never = AtomicBool::new(false);
    let (sender, outcome) = oneshot::channel();
    pool.run(TENANT, &query, move || {
        let _ = begun.send(());
        let _ = sender.send(work_until(&never));
    });
    has_begun.await.unwrap();
    query.cancel();
    assert!(matches!(outcome.await.unwrap(), Err(QueryError::Cancelled)));
    let cancelled = query.clone();
    let steps = pool.done(TENANT, &query, move || {
        cancelled.cancel();
        (0..).take_while(|_| give_way().is_ok()).count()
    });
    assert_eq!(steps.await.unwrap(), 0);
}

#[test]
fn who_waits_leaves_the_thread_to_others() {
    let pool = WorkPool::new("test", 1).unwrap();
    let (sender, receiver) = mpsc::channel();
    let (done, is_done) = mpsc::channel();
    pool.run(TENANT, &heavy(), move || {
        done.send(idle(|| receiver.recv_timeout(LIMIT))).unwrap();
    });
    pool.run(TENANT, &heavy(), move || sender.send(7).unwrap());
    assert_eq!(is_done.recv().unwrap(), Ok(7));
}

#[test]
fn others_help_with_a_query_and_what_all_use_is_counted() {
    let pool = Arc::new(WorkPool::new("test", 2).unwrap());
    pool.help(|| panic!("nobody works on a query here"));
    let query = light();
    let both = Arc::new(std::sync::Barrier::new(2));
    let (inner, helped) = (pool.clone(), both.clone());
    let (done, is_done) = mpsc::channel();
    pool.run(TENANT, &query, move || {
        inner.help(move || {
            helped.wait();
        });
        both.wait();
        drop(inner);
        done.send(()).unwrap();
    });
    is_done.recv().unwrap();
    // Only the last handle waits for the threads, which count what they used after their jobs.
    drop(Arc::into_inner(pool).unwrap());
    assert!(query.usage().cpu() > Duration::ZERO);
}

#[tokio::test]
async fn queries_that_do_not_fit_together_are_done_one_after_the_other() {
    const QUERIES: usize = 8;
    let pool = WorkPool::new("test", 2).unwrap();
    let memory = Arc::new(SharedMemory::new(1_000, 500, 1_000, "--memory", None));
    let begun = Arc::new(AtomicUsize::new(0));
    let ask = async |_| {
        let query = QueryContext::sharing(LIMIT, usize::MAX, memory.clone());
        let begun = begun.clone();
        let work = move || {
            begun.fetch_add(1, Ordering::Relaxed);
            while begun.load(Ordering::Relaxed) < QUERIES {
                give_way()?;
            }
            for _ in 0..500 {
                hold(1, "a test")?;
                idle(std::thread::yield_now);
            }
            Ok::<_, QueryError>(())
        };
        pool.done(TENANT, &query, work).await.unwrap()
    };
    let outcomes = futures::future::join_all((0..QUERIES).map(ask)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[tokio::test]
async fn what_a_part_of_the_work_holds_is_given_back_at_its_end() {
    let pool = WorkPool::new("test", 1).unwrap();
    let query = QueryContext::new(LIMIT, 100);
    let context = query.clone();
    let work = move || {
        hold(10, "a").unwrap();
        let refused = part(|| {
            hold(80, "b").unwrap();
            assert_eq!(context.memory_used(), 90);
            part(|| hold(20, "c"))
        });
        assert!(matches!(refused, Err(QueryError::OverBudget { .. })));
        context.memory_used()
    };
    assert_eq!(pool.done(TENANT, &query, work).await.unwrap(), 10);
    // The thread gives back the rest once the outcome is sent.
    drop(pool);
    assert_eq!(query.memory_used(), 0);
    assert!(hold(1_000, "no query").is_ok());
}
