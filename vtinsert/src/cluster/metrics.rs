//! Metrics of replicated writes. The handles are created once, so the recorder must be installed first.

use metrics::{Counter, Gauge, Unit, counter, describe_counter, describe_gauge, gauge};

/// Metrics for one storage node.
pub(super) struct PeerWriteMetrics {
    pub messages: Counter,
    pub bytes: Counter,
    pub errors: Counter,
    pub in_flight: Gauge,
    pub up: Gauge,
    pub hints: Counter,
    pub relayed: Counter,
}

impl PeerWriteMetrics {
    /// `node` is the node's address, used as the metric label.
    pub(super) fn new(node: &str) -> Self {
        let node = || node.to_owned();
        let metrics = Self {
            messages: counter!("vt_insert_node_messages_total", "node" => node()),
            bytes: counter!("vt_insert_node_bytes_total", "node" => node()),
            errors: counter!("vt_insert_node_errors_total", "node" => node()),
            in_flight: gauge!("vt_insert_node_in_flight_bytes", "node" => node()),
            up: gauge!("vt_insert_node_up", "node" => node()),
            hints: counter!("vt_insert_hint_bytes_total", "node" => node()),
            relayed: counter!("vt_insert_relayed_messages_total", "node" => node()),
        };
        metrics.up.set(1.0);
        metrics
    }
}

/// Metrics across all storage nodes.
pub(super) struct ReplicatedWriteMetrics {
    pub hinted: Counter,
    pub bypassed: Counter,
    pub under_replicated: Counter,
    pub rerouted: Counter,
    pub stale_markers: Counter,
}

impl ReplicatedWriteMetrics {
    pub(super) fn new() -> Self {
        describe();
        Self {
            hinted: counter!("vt_insert_hinted_requests_total"),
            bypassed: counter!("vt_insert_bypassed_writes_total"),
            under_replicated: counter!("vt_insert_under_replicated_requests_total"),
            rerouted: counter!("vt_insert_stale_epoch_requests_total"),
            stale_markers: counter!("vt_insert_marks_total"),
        }
    }
}

fn describe() {
    describe_counter!("vt_insert_node_messages_total", "span batches stored by a storage node");
    describe_counter!(
        "vt_insert_node_bytes_total",
        Unit::Bytes,
        "uncompressed bytes of spans stored by a storage node"
    );
    describe_counter!(
        "vt_insert_node_errors_total",
        "span batches that a storage node failed to store"
    );
    describe_gauge!(
        "vt_insert_node_in_flight_bytes",
        Unit::Bytes,
        "compressed bytes of spans in flight to a storage node"
    );
    describe_gauge!(
        "vt_insert_node_up",
        "1 while a storage node responds, 0 while it is considered down and only probed"
    );
    describe_counter!(
        "vt_insert_hint_bytes_total",
        Unit::Bytes,
        "compressed bytes of hints stored by a storage node"
    );
    describe_counter!(
        "vt_insert_relayed_messages_total",
        "span batches for a storage node that other nodes relayed, because this process cannot reach it"
    );
    describe_counter!(
        "vt_insert_hinted_requests_total",
        "requests acknowledged with a hint for a node that was down"
    );
    describe_counter!(
        "vt_insert_under_replicated_requests_total",
        "requests acknowledged with fewer replicas than the replication factor, because too few nodes were in sync"
    );
    describe_counter!(
        "vt_insert_stale_epoch_requests_total",
        "requests routed again because their epoch had ended"
    );
    describe_counter!(
        "vt_insert_bypassed_writes_total",
        "writes stored as hints instead of waiting for a slow storage node"
    );
    describe_counter!("vt_insert_marks_total", "requests to mark a storage node as stale");
}
