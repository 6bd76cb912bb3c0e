//! Rewrites the metadata of a node that was restored from a snapshot. All nodes of the backup continue together as a
//! new cluster, because the original one may still be running.
//!
//! Each node rewrites its metadata independently, so everything here may only depend on data that all snapshots of a
//! backup share.

use super::backup::BackupIdentity;
use super::disk::{MetaBatch, MetaDisk, MetaFamily};
use super::moved_members::mark_pre_restore;
use super::{identity, log_positions, raft};
use common_cluster::{ClusterCommand, ClusterId, ClusterMember, ClusterState, NodeId, apply};
use common_model::date::Date;
use std::collections::BTreeSet;
use std::io;

/// Atomically moves the node on `disk` from its cluster into the one restored from `backup`. All nodes of the backup
/// derive the same provisional id, which their first leader replaces with a random one. Returns the old and the
/// provisional cluster id. Must be called before the node starts.
///
/// # Errors
/// Fails if the disk fails, or the node was not in a cluster.
pub async fn enter_restored_cluster(
    disk: &dyn MetaDisk,
    backup: &BackupIdentity,
) -> io::Result<(ClusterId, ClusterId)> {
    let mut batch = MetaBatch::default();
    let old =
        identity::load_cluster_id(disk)?.ok_or_else(|| io::Error::other("the node was not a member of a cluster"))?;
    let state = raft::decode_state(disk.load(MetaFamily::State)?)?;
    let new = provisional_id(restored_id(old, backup, state.as_ref().map(|state| state.version)));
    let node = identity::put_restored(disk, new, backup, &mut batch)?;
    let state = state.map(|state| restored_state(state, new, backup)).transpose()?;
    raft::put_restored(node, state.as_ref(), &mut batch)?;
    // The other nodes are restored from their own snapshots, some older than this one, which must not look like a
    // rollback.
    log_positions::clear(&mut batch);
    disk.commit(batch).await?;
    Ok((old, new))
}

/// A stored cluster may have the `restored` id as its final one. The provisional id differs from it, so that its nodes
/// reject the messages of a later restore.
pub(super) fn provisional_id(restored: ClusterId) -> ClusterId {
    ClusterId(!restored.0)
}

/// Returns the id that all restores of a backup share. Snapshots that differ in backup id or in state version get
/// different ids, so their nodes can never serve together.
fn restored_id(cluster: ClusterId, backup: &BackupIdentity, version: Option<u64>) -> ClusterId {
    let mut parts = vec![cluster.to_string(), backup.name.clone()];
    parts.extend(version.map(|version| version.to_string()));
    parts.extend(backup.id.clone());
    ClusterId(xxhash_rust::xxh3::xxh3_128(parts.join("/").as_bytes()))
}

fn restored_state(mut state: ClusterState, cluster: ClusterId, backup: &BackupIdentity) -> io::Result<ClusterState> {
    state.cluster = cluster;
    state.restore_hold = true;
    for member in state.members.values_mut() {
        member.addr = mark_pre_restore(&member.addr);
    }
    if backup.id.is_some() {
        return Ok(state);
    }
    distrust_hint_targets(state)
}

/// Without a backup id, nodes kept deleting delivered hints while the snapshots were made. A hint that was delivered
/// after its target's snapshot and deleted before its holder's is in neither. So each stale replica that had hints
/// fetches its slots again from a replica in sync; slots without one are reported as incomplete.
fn distrust_hint_targets(state: ClusterState) -> io::Result<ClusterState> {
    let had_hints = |member: &&ClusterMember| {
        let has_no_holder = member.hint_holders.as_ref().is_some_and(BTreeSet::is_empty);
        !member.in_sync() && !has_no_holder
    };
    let targets: Vec<NodeId> = state
        .members
        .values()
        .filter(had_hints)
        .map(|member| member.id)
        .collect();
    let mut state = Some(state);
    for node in targets {
        tracing::warn!(
            %node,
            "this node was catching up during a backup without a backup id, so its snapshot may lack spans: it fetches its \
             slots again from other replicas"
        );
        // No clock may decide this, as all nodes must compute the same state. A late day only keeps the history longer.
        let last_day = Date::MAX;
        apply(&mut state, &ClusterCommand::MarkRolledBack { node, last_day }).map_err(io::Error::other)?;
    }
    state.ok_or_else(|| io::Error::other("the snapshot has no cluster state"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemoryDisk;
    use crate::identity::IdentityStore;
    use crate::testing::{backup, state_with_members};
    use common_cluster::{Extent, Placement, Slot, StaleMarker, plan_reads};
    use common_model::ids::Epoch;
    use std::sync::Arc;

    #[tokio::test]
    async fn restored_node_keeps_its_id_in_a_new_cluster() {
        let disk = Arc::new(MemoryDisk::default());
        let monday = backup("monday", Some("1"));
        let before = IdentityStore::open(disk.clone()).await.unwrap();
        assert!(
            enter_restored_cluster(&*disk, &monday).await.is_err(),
            "the node has not joined a cluster yet"
        );
        before.set_cluster(ClusterId(7), None).await.unwrap();
        let (old, new) = enter_restored_cluster(&*disk, &monday).await.unwrap();
        assert_eq!(old, ClusterId(7));
        let after = IdentityStore::open(disk.clone()).await.unwrap();
        assert_eq!((after.node(), after.cluster()), (before.node(), Some(new)));
        assert_eq!(after.restored_from(), Some(monday));
        assert!(disk.load(MetaFamily::Log).unwrap().is_empty());
    }

    #[test]
    fn only_nodes_of_one_backup_get_the_same_cluster_id() {
        let id = |cluster, name, backup_id, version| restored_id(ClusterId(cluster), &backup(name, backup_id), version);
        common_testing::golden::assert_text_matches(
            "metadata.txt",
            "restored cluster",
            &id(1, "a", None, None).to_string(),
        );
        let all = [
            ClusterId(1),
            id(1, "a", Some("x"), Some(9)),
            id(2, "a", Some("x"), Some(9)),
            id(1, "b", Some("x"), Some(9)),
            id(1, "a", Some("y"), Some(9)),
            id(1, "a", Some("x"), Some(10)),
            id(1, "a", None, Some(9)),
            id(1, "a", None, Some(10)),
        ];
        assert_eq!(BTreeSet::from(all).len(), all.len());
        let created_later = BackupIdentity {
            created_unix_ms: 5,
            ..backup("a", Some("x"))
        };
        assert_eq!(restored_id(ClusterId(1), &created_later, Some(9)), all[1]);
    }

    const IN_SYNC: NodeId = NodeId(3);

    /// Nodes 1 and 2 are stale, and node 3 holds hints for them. Slot 0 has a replica in sync, slot 1 has two stale
    /// replicas, and slot 2 has one.
    fn catching_up() -> ClusterState {
        let stale = [NodeId(1), NodeId(2)];
        let mut state = state_with_members(1..=3);
        state.settings.slots = 4;
        let owners = vec![vec![stale[0], IN_SYNC], stale.to_vec(), vec![stale[1]], vec![IN_SYNC]];
        state.placement = Placement::new(owners);
        for node in stale {
            let member = state.members.get_mut(&node).unwrap();
            member.stale_marker = Some(StaleMarker {
                generation: 1,
                closing: false,
            });
            member.hint_holders = Some([IN_SYNC].into());
        }
        state
    }

    #[test]
    fn without_a_backup_id_stale_replicas_are_repaired_or_reported() {
        let state = restored_state(catching_up(), ClusterId(9), &backup("a", None)).unwrap();
        assert_eq!(state.placement.replicas(Slot(0), Epoch(1)), [IN_SYNC]);
        let missing = plan_reads(&state, &Extent::all(4), |_| true).missing.slot_set();
        assert_eq!(missing.iter().collect::<Vec<_>>(), [Slot(1), Slot(2)]);
    }

    #[test]
    fn with_a_backup_id_stale_replicas_only_wait_for_their_hints() {
        let state = restored_state(catching_up(), ClusterId(9), &backup("a", Some("x"))).unwrap();
        assert_eq!(state.placement, catching_up().placement);
    }
}
