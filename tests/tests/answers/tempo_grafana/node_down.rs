//! Tests searches while a storage node is down: they return the spans of the other nodes, and the responses are marked
//! as partial.

use super::client::search;
use super::trace;
use tests::cluster::ClusterLayout;

#[tokio::test(flavor = "multi_thread")]
async fn partial_response_is_marked_as_partial() {
    let mut cluster = ClusterLayout::default().replication_factor(1).start();
    let traces: Vec<_> = (1..=30).map(|number| trace(number, 10)).collect();
    traces.iter().for_each(|trace| cluster.insert[0].send_otlp_json(trace));
    let select = &cluster.select[0];
    let found = search(select, &[], "{ status = error }", 100).await.unwrap();
    assert_eq!(found.iter().map(|part| part.traces.len()).sum::<usize>(), 30);
    let metrics = found.last().and_then(|part| part.metrics.as_ref()).unwrap();
    assert!(metrics.additional.is_empty() && metrics.completed_jobs == metrics.total_jobs);
    cluster.storage[0].kill();
    let path = "/select/tempo/api/search?limit=100&q=%7Bstatus%3Derror%7D";
    cluster.wait("searches are marked as partial", || cluster.select[0].is_partial(path));
    let select = &cluster.select[0];
    // Over HTTP, Grafana rejects unknown fields.
    let metrics = select.get_json(path)["metrics"].clone();
    let jobs = |name: &str| metrics[name].as_u64().unwrap();
    assert!(jobs("completedJobs") < jobs("totalJobs"), "{metrics}");
    assert_eq!(metrics.get("additionalMetrics"), None, "{metrics}");
    let found = search(select, &[], "{ status = error }", 100).await.unwrap();
    let trace_count = found.iter().map(|part| part.traces.len()).sum::<usize>();
    let metrics = found.last().and_then(|part| part.metrics.as_ref()).unwrap();
    assert!(trace_count > 0 && trace_count < 30, "{trace_count}");
    assert!(metrics.additional["partialResponse"] == 1 && metrics.completed_jobs < metrics.total_jobs);
}
