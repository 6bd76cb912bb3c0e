//! Tests of the write stream between a client and the server.

use super::*;
use common_cluster::WriteStreamOptions;
use futures::future::join_all;

const OPTIONS: WriteStreamOptions = WriteStreamOptions {
    memory: 2 << 20,
    separates_tenants: true,
};

fn write_for(tenant: TenantId) -> ReplicaWrite {
    ReplicaWrite {
        tenant,
        ..test_write(100)
    }
}

/// Starts a write that stalls in the node until `resume` is notified.
async fn start_stalled_write(
    fake: &FakeStorageNode,
    node: &StorageNodeClient,
) -> JoinHandle<Option<Result<(), WriteError>>> {
    let node = node.clone();
    let write = tokio::spawn(async move { node.write_streamed(&write_for(STALLED_TENANT), OPTIONS).await });
    fake.stalled.notified().await;
    write
}

#[tokio::test]
async fn each_write_has_its_own_outcome() {
    let fake = FakeStorageNode::new();
    let (_server, node) = start_and_connect(&fake).await;
    let stalled = start_stalled_write(&fake, &node).await;
    let stale = ReplicaWrite {
        epoch: Epoch(0),
        ..test_write(1)
    };
    let writes = [write_for(TenantId(1)), stale, write_for(TenantId(2))];
    let outcomes = join_all(writes.iter().map(|write| node.write_streamed(write, OPTIONS))).await;
    assert!(
        matches!(
            outcomes[..],
            [Some(Ok(_)), Some(Err(WriteError::StaleEpoch(0))), Some(Ok(_))]
        ),
        "{outcomes:?}"
    );
    assert_eq!(
        *fake.writes.lock(),
        [(writes[0].clone(), None), (writes[2].clone(), None)]
    );
    fake.resume.notify_one();
    assert!(matches!(stalled.await.unwrap(), Some(Ok(_))));
}

#[tokio::test]
async fn draining_completes_the_writes_in_progress_and_ends_the_stream() {
    let fake = FakeStorageNode::new();
    let (server, node) = start_and_connect(&fake).await;
    let stalled = start_stalled_write(&fake, &node).await;
    server.lifecycle.enter(ServerPhase::Draining);
    fake.resume.notify_one();
    assert!(matches!(stalled.await.unwrap(), Some(Ok(_))));
    assert!(node.write_streamed(&test_write(1), OPTIONS).await.is_none());
    server.drain().await;
    assert_eq!(fake.writes.lock().len(), 1);
}

#[tokio::test]
async fn write_has_no_outcome_if_the_node_lacks_the_call() {
    let server = TestStorageServer::serve(Routes::default().into_axum_router(), ServerLifecycle::new()).await;
    let node = server.node(NodeCredentials::default());
    assert!(node.write_streamed(&test_write(1), OPTIONS).await.is_none());
}

#[tokio::test]
async fn stream_requires_the_secret() {
    let fake = FakeStorageNode::new();
    let server = TestStorageServer::start(&fake, secret("right")).await;
    for (text, is_accepted) in [("wrong", false), ("right", true)] {
        let node = server.node(secret(text));
        let outcome = node.write_streamed(&test_write(1), OPTIONS).await;
        assert_eq!(outcome.is_some(), is_accepted, "{text}");
    }
    assert_eq!(fake.writes.lock().len(), 1);
}

#[tokio::test]
async fn caller_is_checked_for_each_batch() {
    let fake = FakeStorageNode::new();
    let (ours, theirs) = (NodeCredentials::default(), NodeCredentials::default());
    theirs.rebind(ClusterId(1));
    let server = TestStorageServer::start(&fake, ours.clone()).await;
    let node = server.node(theirs);
    assert!(node.write_streamed(&test_write(1), OPTIONS).await.is_some());
    ours.rebind(ClusterId(2));
    assert!(node.write_streamed(&test_write(2), OPTIONS).await.is_none());
    assert_eq!(fake.writes.lock().len(), 1);
}

#[tokio::test]
async fn streams_take_at_most_a_quarter_of_the_write_budget() {
    let fake = FakeStorageNode::new();
    let config = ServerConfig {
        storage_max_write_bytes_in_flight: ByteSize::mib(8),
        ..ServerConfig::default()
    };
    let server = TestStorageServer::start_with(&fake, NodeCredentials::default(), &config).await;
    let first = server.node(NodeCredentials::default());
    let second = server.node(NodeCredentials::default());
    assert!(first.write_streamed(&test_write(1), OPTIONS).await.is_some());
    assert!(second.write_streamed(&test_write(2), OPTIONS).await.is_none());
    second.write(test_write(2)).await.unwrap();
}
