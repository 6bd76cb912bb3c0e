//! Tests of the requests that the server rejects.

use super::*;

#[tokio::test]
async fn queries_beyond_the_limit_are_rejected() {
    let fake = FakeStorageNode::endless();
    let config = ServerConfig {
        storage_max_concurrent_queries: 1,
        ..ServerConfig::default()
    };
    let server = TestStorageServer::start_with(&fake, NodeCredentials::default(), &config).await;
    let node = server.node(NodeCredentials::default());
    let first = node.query(test_query(), QueryContext::unlimited()).await.unwrap();
    let second = node.query(test_query(), QueryContext::unlimited()).await.map(|_| ());
    let name = NodeId(u64::MAX).to_string();
    assert!(
        matches!(&second, Err(QueryError::Overloaded(reason)) if reason.contains(&name)),
        "{second:?}"
    );
    drop(first);
    fake.dropped.notified().await;
    // The concurrency permit is released once the first result stream is dropped.
    while let Err(error) = node.query(test_query(), QueryContext::unlimited()).await.map(|_| ()) {
        assert!(matches!(error, QueryError::Overloaded(_)), "{error}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn large_queries_are_rejected_while_others_hold_all_memory() {
    let memory_per_query = 1 << 20;
    let fake = Arc::new(FakeStorageNode {
        memory_per_query,
        ..Arc::into_inner(FakeStorageNode::endless()).unwrap()
    });
    let config = ServerConfig {
        storage_max_query_memory: ByteSize::new(memory_per_query as u64 * 3 / 2),
        ..ServerConfig::default()
    };
    let server = TestStorageServer::start_with(&fake, NodeCredentials::default(), &config).await;
    let node = server.node(NodeCredentials::default());
    let first = node.query(test_query(), QueryContext::unlimited()).await.unwrap();
    let second = node.query(test_query(), QueryContext::unlimited()).await.map(|_| ());
    assert!(
        matches!(&second, Err(QueryError::Overloaded(reason)) if reason.contains("--storage.maxQueryMemory")),
        "{second:?}"
    );
    drop(first);
    fake.dropped.notified().await;
}

#[tokio::test]
async fn unauthenticated_calls_are_rejected_without_effect() {
    let fake = FakeStorageNode::new();
    let server = TestStorageServer::start(&fake, secret("right")).await;
    server.node(secret("right")).write(test_write(1)).await.unwrap();
    for credentials in [NodeCredentials::default(), secret("wrong")] {
        let node = server.node(credentials);
        let error = node.write(test_write(2)).await.unwrap_err();
        assert!(
            matches!(&error, WriteError::Unavailable(text) if text.contains("secret")),
            "{error}"
        );
        assert_eq!(node.hello().await.unwrap_err().code(), Code::Unauthenticated);
        let error = node
            .query(test_query(), QueryContext::unlimited())
            .await
            .map(|_| ())
            .unwrap_err();
        assert!(
            matches!(&error, QueryError::Unavailable(text) if text.contains("secret")),
            "{error}"
        );
    }
    assert_eq!(fake.writes.lock().len(), 1);
}

#[tokio::test]
async fn protocol_mismatch_is_rejected_on_both_sides() {
    // A caller from a future release.
    let fake = FakeStorageNode::new();
    let server = TestStorageServer::start(&fake, NodeCredentials::default()).await;
    let channel = common_server::rpc::connect_lazily(
        &server.addr.to_string(),
        None,
        common_server::rpc::IdleKeepalive::Enabled,
    )
    .unwrap();
    let mut client = common_server::rpc::proto::storage_client::StorageClient::with_interceptor(channel, future_caller);
    let error = client
        .mark(common_server::rpc::proto::MarkRequest { node: 1 })
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    assert!(error.message().contains("uses protocol version 7"), "{error}");
    assert!(
        client
            .hello(common_server::rpc::proto::HelloRequest { protocol: 7 })
            .await
            .is_ok()
    );

    // A node that does not report its protocol version.
    let service = StorageService::new(
        fake.clone(),
        fake.clone(),
        ServerLifecycle::new(),
        &ServerConfig::default(),
    );
    let bare = Routes::new(common_server::rpc::proto::storage_server::StorageServer::new(service)).into_axum_router();
    let server = TestStorageServer::serve(bare, ServerLifecycle::new()).await;
    let error = server
        .node(NodeCredentials::default())
        .mark_stale(NodeId(1))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, WriteError::Unavailable(text) if text.contains("protocol")),
        "{error}"
    );
}

fn future_caller(mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
    request.metadata_mut().insert("vt-protocol", 7.into());
    Ok(request)
}

#[tokio::test]
async fn unreachable_node_is_unavailable() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    drop(listener);
    let node = StorageNodeClient::new(&addr.to_string(), NodeCredentials::default()).unwrap();
    assert!(matches!(
        node.write(test_write(1)).await,
        Err(WriteError::Unavailable(_))
    ));
    let query = node.query(test_query(), QueryContext::unlimited()).await.map(|_| ());
    assert!(matches!(query, Err(QueryError::Unavailable(_))), "{query:?}");
}

#[tokio::test]
async fn health_check_needs_no_credentials() {
    let fake = FakeStorageNode::new();
    let server = TestStorageServer::start(&fake, secret("right")).await;
    let channel = common_server::rpc::connect_lazily(
        &server.addr.to_string(),
        None,
        common_server::rpc::IdleKeepalive::Enabled,
    )
    .unwrap();
    let mut client = tonic_health::pb::health_client::HealthClient::new(channel);
    let request = tonic_health::pb::HealthCheckRequest {
        service: "vt.v1.Storage".to_owned(),
    };
    let health = client.check(request).await.unwrap().into_inner();
    assert_eq!(health.status(), tonic_health::ServingStatus::Serving.into());
}
