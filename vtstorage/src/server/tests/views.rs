//! Tests of `RemoteClusterView`, which follows the cluster state by watching storage nodes.

use super::*;

fn state(cluster: u128, version: u64, members: &[(u64, &TestStorageServer)]) -> Arc<ClusterState> {
    let member = |(id, server): &(u64, &TestStorageServer)| NewMember {
        id: NodeId(*id),
        addr: server.addr.to_string(),
        zone: String::new(),
        incarnation: Incarnation(1),
    };
    let settings = ClusterSettings {
        replication_factor: 2,
        slots: 16,
        retention_seconds: 1,
    };
    let members = members.iter().map(member).map(|member| (member.id, member.into()));
    Arc::new(ClusterState {
        version,
        members: members.collect(),
        ..ClusterState::new(ClusterId(cluster), settings)
    })
}

async fn wait_for_version(view: &RemoteClusterView, version: u64) -> Arc<ClusterState> {
    let mut changes = view.changes();
    let is_reached = |state: &Option<Arc<ClusterState>>| state.as_ref().is_some_and(|state| state.version >= version);
    let state = changes.wait_for(is_reached).await.unwrap();
    state.clone().unwrap()
}

#[tokio::test]
async fn view_follows_the_state_and_keeps_it_when_all_nodes_stop() {
    let one = FakeStorageNode::new();
    let two = FakeStorageNode::new();
    let first = TestStorageServer::start(&one, secret("s")).await;
    let second = TestStorageServer::start(&two, secret("s")).await;
    let view = RemoteClusterView::start(vec![first.addr.to_string()], secret("s"));
    assert!(view.state().is_none() && view.node(NodeId(2)).is_none());

    one.states.send_replace(Some(state(1, 1, &[(1, &first), (2, &second)])));
    assert_eq!(view.wait_for_state().await.unwrap().version, 1);
    let node = view.node(NodeId(2)).unwrap();
    node.write(test_write(1)).await.unwrap();
    assert_eq!(two.writes.lock().len(), 1);
    assert!(Arc::ptr_eq(&node, &view.node(NodeId(2)).unwrap()));

    one.states.send_replace(Some(state(1, 2, &[(1, &first), (2, &second)])));
    wait_for_version(&view, 2).await;

    // The watched node stops, so another member provides the updates.
    first.drain().await;
    two.states.send_replace(Some(state(1, 3, &[(2, &second)])));
    wait_for_version(&view, 3).await;
    assert!(view.node(NodeId(1)).is_none());

    // All nodes have stopped, and the view keeps the last state.
    second.drain().await;
    assert_eq!(view.state().unwrap().version, 3);
}

#[tokio::test]
async fn view_ignores_older_states_and_other_clusters() {
    let one = FakeStorageNode::new();
    let two = FakeStorageNode::new();
    let first = TestStorageServer::start(&one, NodeCredentials::default()).await;
    let second = TestStorageServer::start(&two, NodeCredentials::default()).await;
    let members = [(1, &first), (2, &second)];
    one.states.send_replace(Some(state(1, 5, &members)));
    let view = RemoteClusterView::start(vec![first.addr.to_string()], NodeCredentials::default());
    wait_for_version(&view, 5).await;
    let mut changes = view.changes();
    changes.borrow_and_update();
    two.states.send_replace(Some(state(2, 9, &members)));
    one.states.send_replace(Some(state(1, 4, &members)));
    view.refresh(5);
    one.states.send_replace(Some(state(1, 6, &members)));
    let known = wait_for_version(&view, 6).await;
    assert_eq!((known.version, known.cluster), (6, ClusterId(1)));
}

/// This happens when each node is started without peers.
#[tokio::test]
async fn nodes_of_different_clusters_are_distinguished() {
    let fakes = [
        FakeStorageNode::new(),
        FakeStorageNode::new(),
        FakeStorageNode::new(),
        FakeStorageNode::new(),
    ];
    let mut addrs = Vec::new();
    let mut servers = Vec::new();
    for fake in &fakes {
        let node = TestStorageServer::start(fake, secret("s")).await;
        addrs.push(node.addr.to_string());
        servers.push(node);
    }
    for (fake, cluster) in fakes.iter().zip([1, 2, 1]) {
        fake.states.send_replace(Some(state(cluster, 1, &[])));
    }
    let credentials = secret("s");
    credentials.bind(ClusterId(1));
    let clusters = common_server::rpc::group_by_cluster(&addrs, &credentials).await;
    let expected = [(1, vec![&addrs[0], &addrs[2]]), (2, vec![&addrs[1]])];
    let found = clusters
        .iter()
        .map(|(cluster, addrs)| (cluster.0, addrs.iter().collect()));
    assert_eq!(found.collect::<Vec<(u128, Vec<&String>)>>(), expected);
}

/// The watched node is behind. A request that is rejected for that reason triggers a refresh from the other nodes.
#[tokio::test]
async fn refresh_queries_the_other_nodes() {
    let one = FakeStorageNode::new();
    let two = FakeStorageNode::new();
    let first = TestStorageServer::start(&one, NodeCredentials::default()).await;
    let second = TestStorageServer::start(&two, NodeCredentials::default()).await;
    let members = [(1, &first), (2, &second)];
    one.states.send_replace(Some(state(1, 1, &members)));
    let view = RemoteClusterView::start(vec![first.addr.to_string()], NodeCredentials::default());
    wait_for_version(&view, 1).await;
    two.states.send_replace(Some(state(1, 7, &members)));
    view.refresh(1);
    wait_for_version(&view, 7).await;
}
