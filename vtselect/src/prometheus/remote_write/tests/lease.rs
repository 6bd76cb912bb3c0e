//! Tests that only one of several nodes writes at a time.

use super::*;
use crate::prometheus::remote_write::lease::RemoteWriteLeaseClient;
use common_cluster::{
    ClusterCommand, ClusterId, ClusterMember, ClusterSettings, ClusterState, ClusterView, Incarnation, NewMember,
    NodeId, NodeQuery, NodeResponseStream, RemoteWriteLease, ReplicaWrite, StorageNode, apply,
};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use std::collections::BTreeMap;
use tokio::task::JoinHandle;
use tokio::time::Instant as VirtualInstant;

/// A fake storage node that only stores the remote write lease and the checkpoint.
#[derive(Clone)]
struct FakeLeaseStorage(Arc<Mutex<Option<ClusterState>>>, Arc<Mutex<Bytes>>);

/// A select node's view of the fake cluster.
struct FakeLeaseClusterView {
    storage: FakeLeaseStorage,
    is_partitioned: AtomicBool,
}

impl FakeLeaseStorage {
    fn new(until: u64) -> Self {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 1,
            retention_seconds: 1,
        };
        let member = NewMember {
            id: NodeId(1),
            addr: "storage:1".to_owned(),
            zone: String::new(),
            incarnation: Incarnation(1),
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.members.insert(member.id, ClusterMember::from(member));
        state.remote_write_lease.until = until;
        Self(Arc::new(Mutex::new(Some(state))), Arc::default())
    }

    fn view(&self) -> Arc<FakeLeaseClusterView> {
        Arc::new(FakeLeaseClusterView {
            storage: self.clone(),
            is_partitioned: AtomicBool::new(false),
        })
    }
}

fn unavailable<T>() -> Result<T, WriteError> {
    Err(WriteError::Unavailable("not here".to_owned()))
}

#[boxed_async]
impl StorageNode for FakeLeaseStorage {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        unavailable()
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unavailable()
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        unavailable()
    }

    async fn acquire_remote_write_lease(&self, lease: RemoteWriteLease) -> Result<RemoteWriteLease, WriteError> {
        let mut state = self.0.lock();
        apply(&mut state, &ClusterCommand::AcquireRemoteWriteLease(lease)).unwrap();
        Ok(state.as_ref().unwrap().remote_write_lease)
    }

    async fn store_checkpoint(&self, checkpoint: Bytes) -> Result<(), WriteError> {
        *self.1.lock() = checkpoint;
        Ok(())
    }

    async fn load_checkpoint(&self) -> Result<Bytes, WriteError> {
        Ok(self.1.lock().clone())
    }

    async fn query(&self, _: NodeQuery, _: QueryContext) -> Result<NodeResponseStream, QueryError> {
        Err(QueryError::Cancelled)
    }
}

impl ClusterView for FakeLeaseClusterView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        self.storage.0.lock().clone().map(Arc::new)
    }

    fn node(&self, _: NodeId) -> Option<Arc<dyn StorageNode>> {
        let node: Arc<dyn StorageNode> = Arc::new(self.storage.clone());
        (!self.is_partitioned.load(Ordering::Relaxed)).then_some(node)
    }

    fn refresh(&self, _: u64) {}
}

#[tokio::test(start_paused = true)]
async fn another_node_takes_over_when_the_lease_holder_dies() {
    let storage = FakeLeaseStorage::new(0);
    let first = RemoteWriteLeaseClient::new(storage.view());
    let second = RemoteWriteLeaseClient::new(storage.view());
    let lease = first.acquire().await;
    assert_eq!(lease.written_until(), None);
    lease.commit_progress(60_000).await;
    // No other node gets the lease while the holder is alive.
    tokio::select! {
        () = lease.renew_until_lost() => panic!("the lease was lost"),
        _ = second.acquire() => panic!("two write"),
        () = tokio::time::sleep(Duration::from_secs(3_600)) => {}
    }
    // Simulate its death: nothing polls `renew_until_lost` anymore, so the lease is not renewed.
    assert_eq!(second.acquire().await.written_until(), Some(60_000));
}

#[tokio::test(start_paused = true)]
async fn partitioned_holder_stops_before_another_node_starts() {
    let storage = FakeLeaseStorage::new(0);
    let view = storage.view();
    let first = RemoteWriteLeaseClient::new(view.clone());
    let second = RemoteWriteLeaseClient::new(storage.view());
    let lease = first.acquire().await;
    view.is_partitioned.store(true, Ordering::Relaxed);
    let since = VirtualInstant::now();
    let (lost_after, acquired_after) = tokio::join!(
        async {
            lease.renew_until_lost().await;
            since.elapsed()
        },
        async {
            second.acquire().await;
            since.elapsed()
        }
    );
    assert!(
        lost_after + crate::prometheus::remote_write::sender::REQUEST_TIMEOUT < acquired_after,
        "{lost_after:?} {acquired_after:?}"
    );
}

/// Starts a server that collects samples, and returns its URL.
async fn start_server(received: Arc<Mutex<Vec<(String, f64, i64)>>>) -> String {
    let receive = move |body: Bytes| async move {
        received.lock().extend(decode_samples(&body));
        StatusCode::NO_CONTENT
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/", post(receive))).into_future());
    url
}

/// Starts a writer and a sender with their own queue.
fn start_node(
    url: &str,
    api: &Arc<PrometheusApi>,
    storage: &FakeLeaseStorage,
    directory: &Path,
) -> [JoinHandle<()>; 2] {
    let queue = Arc::new(RemoteWriteQueue::open(directory, 1 << 20).unwrap());
    let rules: RemoteWriteRules = RULES.parse().unwrap();
    let sender = RemoteWriteSender::new(url, rules.clone(), queue.clone()).unwrap();
    let checkpoints = CheckpointStore::Cluster(storage.view());
    let writer =
        RemoteWriteProducer::new(&RemoteWriteConfig::default(), rules, api.clone(), queue, checkpoints).unwrap();
    let client = RemoteWriteLeaseClient {
        tick: Duration::from_millis(20),
        ..RemoteWriteLeaseClient::new(storage.view())
    };
    [tokio::spawn(writer.run_with_lease(client)), tokio::spawn(sender.run())]
}

#[tokio::test]
async fn no_interval_is_lost_and_no_counter_decreases_when_the_writing_node_dies() {
    const MINUTES: i64 = 12;
    let now = i64::try_from(UnixNanos::now().0 / 1_000_000).unwrap();
    let first = now - now % 60_000 - (MINUTES + 3) * 60_000;
    let time = |minute: i64| first + minute * 60_000;
    let storage = FakeLeaseStorage::new(first.cast_unsigned());
    let received: Arc<Mutex<Vec<(String, f64, i64)>>> = Arc::default();
    let url = start_server(received.clone()).await;
    let api = api_since(first, MINUTES as u8).await;
    let written_until = async |minute: i64| {
        while received
            .lock()
            .iter()
            .all(|(_, _, timestamp)| *timestamp < time(minute))
        {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let dying = start_node(&url, &api, &storage, directories[0].path());
    written_until(4).await;
    dying.iter().for_each(JoinHandle::abort);
    // Meanwhile, the spans of the first two minutes are erased.
    let api = api_since(time(2), MINUTES as u8 - 2).await;
    let _other = start_node(&url, &api, &storage, directories[1].path());
    written_until(MINUTES).await;

    let mut calls: BTreeMap<i64, f64> = BTreeMap::new();
    for (name, value, timestamp) in received.lock().iter().filter(|(name, ..)| name.contains("calls_total")) {
        let before = calls.insert(*timestamp, *value);
        // A sample that is written twice must have the same value.
        assert!(
            before.is_none_or(|before| before == *value),
            "{name}: {value} after {before:?}"
        );
    }
    for minute in 1..=MINUTES {
        let is_new_day = time(minute - 1) % 86_400_000 == 0;
        let before = calls
            .get(&time(minute - 1))
            .filter(|_| !is_new_day)
            .copied()
            .unwrap_or_default();
        assert_eq!(
            calls.get(&time(minute)),
            Some(&(before + 1.0)),
            "minute {minute}: {calls:?}"
        );
    }
}
