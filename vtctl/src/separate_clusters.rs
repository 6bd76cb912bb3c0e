//! Adds a warning to `vtctl status` if the insert or select node in `--addr` has storage nodes of several clusters, or
//! may belong to a former cluster. Storage nodes report the first too, but they believe only nodes that authenticate.

use super::connection::NodeHttpClient;
use super::requests;
use super::table::OrderedJson;
use common_server::rpc::{SEVERAL_CLUSTERS_WARNING, UNUSED_CLUSTERS_METRIC};
use hyper::Method;
use indexmap::IndexMap;
use std::time::Duration;

/// Short, because the node has just responded to a probe.
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// The insert node's gauge for each storage node, up to its labels.
const NODE_UP_METRIC: &str = "vt_insert_node_up{";

/// Returns the status of a cluster, with the warnings for which the insert and select `nodes` have a reason.
pub(crate) async fn add_warnings(
    client: &NodeHttpClient,
    nodes: &[&String],
    status: String,
) -> serde_json::Result<String> {
    let mut added: Vec<String> = Vec::new();
    for node in nodes {
        let metrics = requests::send(client, node, Method::GET, "/metrics", "", METRICS_TIMEOUT).await;
        for warning in find_warnings(node, &metrics.unwrap_or_default()) {
            if !status.contains(warning.as_str()) && !added.contains(&warning) {
                added.push(warning);
            }
        }
    }
    if added.is_empty() {
        return Ok(status);
    }
    let mut fields: IndexMap<String, OrderedJson> = serde_json::from_str(&status)?;
    if let Some(OrderedJson::List(warnings)) = fields.get_mut("warnings") {
        warnings.extend(added.into_iter().map(|warning| OrderedJson::Scalar(warning.into())));
    }
    serde_json::to_string(&fields)
}

fn find_warnings(node: &str, metrics: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    if read_values(metrics, UNUSED_CLUSTERS_METRIC)
        .iter()
        .any(|&count| count > 0.0)
    {
        warnings.push(SEVERAL_CLUSTERS_WARNING.to_owned());
    }
    let nodes_up = read_values(metrics, NODE_UP_METRIC);
    if !nodes_up.is_empty() && nodes_up.iter().all(|&up| up < 1.0) {
        warnings.push(format!(
            "the last writes of {node} to all storage nodes failed. Its log has the reason. If the storage nodes were \
             recreated with empty directories, restart all insert and select nodes"
        ));
    }
    warnings
}

/// Returns the values of the series that start with `prefix`.
fn read_values(metrics: &str, prefix: &str) -> Vec<f64> {
    let series = metrics.lines().filter_map(|line| line.strip_prefix(prefix));
    series
        .filter_map(|rest| rest.rsplit_once(' ')?.1.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_insert_node_that_reaches_no_storage_node_gets_a_warning() {
        let metrics = |up: u8| format!("vt_insert_node_up{{node=\"a:1\"}} 0\nvt_insert_node_up{{node=\"b:1\"}} {up}\n");
        let warnings = find_warnings("insert:1", &metrics(0)).concat();
        assert!(warnings.contains("restart all insert and select nodes"), "{warnings}");
        assert!(find_warnings("insert:1", &metrics(1)).is_empty());
        assert!(find_warnings("select:1", "vt_unused_clusters 0\n").is_empty());
        assert_eq!(
            find_warnings("select:1", "vt_unused_clusters 1\n"),
            [SEVERAL_CLUSTERS_WARNING]
        );
    }
}
