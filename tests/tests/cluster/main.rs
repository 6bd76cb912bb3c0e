//! Faults of a cluster of real processes, under load: a module for each, named after the fault. In all of them no export
//! fails beyond one retry, no read is short without saying so, and afterwards everything is there once.

mod backups;
mod bucket;
mod by_the_manual;
mod compatibility;
mod crashed_while_draining;
mod crowded_disk;
mod cut_network;
mod cut_off_insert_node;
mod damaged_files;
mod drained;
mod erased;
mod full_disk;
mod genai_events;
mod grown_from_one;
mod hung_disk;
mod joined;
mod killed_front_nodes;
mod killed_in_transfer;
mod killed_leader;
mod killed_storage_node;
mod lost_disk;
mod lost_for_good;
mod lost_majority;
mod removed_while_cut_off;
mod repeated_spans;
mod replication_factor;
mod rolling_restart;
mod secret;
mod set_back;
mod shortened;
#[path = "../../../vtstorage/src/small_disk.rs"]
mod small_disk;
mod split;
mod stored_by_releases;
mod tenant_days;
mod thinned;
mod under_load;
mod upgraded;
mod usage;
mod wrong_retention;
