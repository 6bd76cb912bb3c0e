//! Fault tests for a cluster of real processes under load, with one module per fault. In all of them, no export needs
//! more than one retry, every incomplete read is reported as such, and afterwards every span is stored exactly once.

mod accidental_deletion;
mod backups;
mod compatibility;
mod corrupt_files;
mod crashed_while_draining;
mod disk_pressure;
mod disk_rollback;
mod documented_procedures;
mod downsampling;
mod duplicate_spans;
mod erased_spans;
mod full_disk;
mod genai_events;
mod hung_disk;
mod killed_in_transfer;
mod killed_leader;
mod killed_stateless_nodes;
mod killed_storage_node;
mod lost_disk;
mod lost_quorum;
mod network_partition;
mod node_drain;
mod node_join;
mod partitioned_insert_node;
mod permanent_data_loss;
mod released_data;
mod removed_while_partitioned;
mod replication_factor;
mod rolling_restart;
mod rolling_upgrade;
mod secret;
#[path = "../../../vtstorage/src/small_disk.rs"]
mod small_disk;
mod split_brain;
mod standalone_to_cluster;
mod tenant_retention;
mod tiering;
mod trash;
mod under_load;
mod usage;
