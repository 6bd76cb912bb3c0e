//! The calls of a client share one connection, and must not block each other.

use super::*;
use tokio::time::timeout;

/// Only a blocked call takes this long.
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test]
async fn one_client_can_reach_the_limit_of_concurrent_queries() {
    let (_server, node) = start_and_connect(&FakeStorageNode::endless()).await;
    let start_query = || timeout(TIMEOUT, node.query(test_query(), QueryContext::unlimited()));
    let mut running = Vec::new();
    for _ in 0..ServerConfig::default().concurrent_queries() {
        running.push(start_query().await.unwrap().unwrap());
    }
    assert!(matches!(start_query().await.unwrap(), Err(QueryError::Overloaded(_))));
}

#[tokio::test]
async fn unread_results_do_not_block_other_queries() {
    // About 5 MB on the wire.
    let mut parts = vec![Ok(NodeResponsePart::Part(services_result(400))); 400];
    parts.push(Ok(NodeResponsePart::End { in_sync: true }));
    let part_count = parts.len();
    let (_server, node) = start_and_connect(&FakeStorageNode::with_results(parts)).await;
    let mut unread = Vec::new();
    for _ in 0..16 {
        unread.push(node.query(test_query(), QueryContext::unlimited()).await.unwrap());
    }
    let received = timeout(TIMEOUT, collect_results(&node)).await.unwrap();
    assert_eq!(received.into_iter().flatten().count(), part_count);
}
