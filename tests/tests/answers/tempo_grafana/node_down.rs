//! Tests searches while a storage node is down: they fail, because Grafana would not show that they are partial.

use super::client::search;
use super::trace;
use tests::cluster::ClusterLayout;

#[tokio::test(flavor = "multi_thread")]
async fn a_search_fails_unless_its_client_accepts_a_partial_response() {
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
    assert_eq!(select.get(path).0, 502);
    assert!(search(select, &[], "{ status = error }", 100).await.is_err());
    // Over HTTP, Grafana rejects unknown fields.
    let metrics = select.get_json(&format!("{path}&allow_partial_response=1"))["metrics"].clone();
    let jobs = |name: &str| metrics[name].as_u64().unwrap();
    assert!(jobs("completedJobs") < jobs("totalJobs"), "{metrics}");
    assert_eq!(metrics.get("additionalMetrics"), None, "{metrics}");
}
