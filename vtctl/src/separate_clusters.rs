//! Adds a warning to `vtctl status` if the insert or select node in `--addr` has storage nodes of several clusters.
//! Storage nodes report that too, but they believe only nodes that authenticate.

use super::connection::NodeHttpClient;
use super::requests;
use super::table::OrderedJson;
use common_server::rpc::{SEVERAL_CLUSTERS_WARNING, UNUSED_CLUSTERS_METRIC};
use hyper::Method;
use indexmap::IndexMap;
use std::time::Duration;

/// Short, because the node has just responded to a probe.
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the status of a cluster, with the warning if one of the insert and select `nodes` has a reason for it.
pub(crate) async fn add_warning(
    client: &NodeHttpClient,
    nodes: &[&String],
    status: String,
) -> serde_json::Result<String> {
    if status.contains(SEVERAL_CLUSTERS_WARNING) || !has_unused_clusters(client, nodes).await {
        return Ok(status);
    }
    let mut fields: IndexMap<String, OrderedJson> = serde_json::from_str(&status)?;
    if let Some(OrderedJson::List(warnings)) = fields.get_mut("warnings") {
        warnings.push(OrderedJson::Scalar(SEVERAL_CLUSTERS_WARNING.into()));
    }
    serde_json::to_string(&fields)
}

async fn has_unused_clusters(client: &NodeHttpClient, nodes: &[&String]) -> bool {
    for node in nodes {
        let metrics = requests::send(client, node, Method::GET, "/metrics", "", METRICS_TIMEOUT).await;
        let metrics = metrics.unwrap_or_default();
        let mut values = metrics
            .lines()
            .filter_map(|line| line.strip_prefix(UNUSED_CLUSTERS_METRIC));
        if values.any(|value| value.trim().parse::<f64>().is_ok_and(|count| count > 0.0)) {
            return true;
        }
    }
    false
}
