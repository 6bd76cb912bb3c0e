//! Conversion of the cluster state to and from protobuf messages.

use super::messages::{id_from_bytes, id_to_bytes};
use super::proto::{self, StateFrame};
use super::tenant_messages::{tenants_from_proto, tenants_to_proto};
use common_cluster::{
    BoundTenantNames, ClusterId, ClusterMember, ClusterSettings, ClusterState, DownsamplingState, FeatureLevel,
    Incarnation, MemberSlowness, MemberState, NodeId, NodeOperation, Placement, PlacementEntry, ReaderAssignment,
    RebalancingState, RemoteWriteLease, StaleMarker, TieringState, VerificationFindings, VerificationRound,
    VerificationState, WriteBypass,
};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use std::sync::Arc;
use tonic::Status;

/// Encodes the state for a receiver that already has `known_version` (0 for none). The state is omitted unless it is
/// newer.
pub fn state_frame(state: Option<&ClusterState>, known_version: u64) -> StateFrame {
    StateFrame {
        version: state.map_or(0, |state| state.version),
        state: state.filter(|state| state.version > known_version).map(state_to_proto),
    }
}

/// The inverse of [`state_frame`]. Returns `None` if the frame has no state.
///
/// # Errors
/// Fails if the state is invalid.
pub fn state_from_frame(frame: StateFrame) -> Result<Option<ClusterState>, Status> {
    frame.state.map(state_from_proto).transpose()
}

fn state_to_proto(state: &ClusterState) -> proto::ClusterState {
    let ClusterState {
        cluster,
        version,
        epoch,
        settings,
        members,
        placement,
        oldest_day,
        trash: _,
        restore_hold: _,
        sealed,
        placed_at,
        transfers,
        level,
        settled_flags: _,
        today,
        oldest_day_by_space: _,
        remote_write_lease: lease,
        recovery_epoch: _,
        rejoined_branches: _,
        behind_on_erasures: _,
        // Never sent, because anyone can request the state if no secret is configured.
        members_key: _,
        erasures: _,
        backup_owner: _,
        verification,
        losses: _,
        revoked_sessions,
        tenants,
        tenant_names,
        downsampling,
        tiering: bucket,
        readers,
    } = state;
    let ClusterSettings {
        replication_factor,
        slots,
        retention_seconds,
    } = settings;
    proto::ClusterState {
        cluster: id_to_bytes(cluster.0),
        version: *version,
        epoch: epoch.0,
        settings: Some(proto::Settings {
            replication_factor: (*replication_factor).into(),
            slots: (*slots).into(),
            retention_seconds: *retention_seconds,
        }),
        members: members
            .values()
            .map(|member| member_to_proto(member, state.is_behind_on_erasures(member.id)))
            .collect(),
        placement: placement
            .slots
            .iter()
            .map(|history| history_to_proto(history))
            .collect(),
        oldest_day: oldest_day.0,
        sealed: sealed.0,
        placed_at: *placed_at,
        keeps_history: transfers.keeps_history,
        today: today.unwrap_or_default().0,
        duty: Some(lease_to_proto(*lease)),
        level: if *level > FeatureLevel::FIRST { level.0 } else { 0 },
        tenants: tenants_to_proto(tenants),
        tenant_names: tenant_names
            .0
            .iter()
            .map(|(tenant, name)| (tenant.0, name.clone()))
            .collect(),
        closed_before: downsampling.first_accepted_day().0,
        // Correcting a clock may have lowered `read_before` since the loss.
        bucket_only_before: bucket.bucket_only_before.min(bucket.read_before).0,
        readers: readers.current.iter().map(|node| node.0).collect(),
        merged_from: verification.merged_from.map(|epoch| epoch.0),
        running_verification: verification.running.as_ref().map(round_to_proto),
        last_verification: verification.last.as_ref().map(round_to_proto),
        revoked_sessions: (!revoked_sessions.is_empty()).then(|| revoked_sessions.as_ref().into()),
    }
}

fn member_to_proto(member: &ClusterMember, behind_on_erasures: bool) -> proto::Member {
    let ClusterMember {
        id,
        addr,
        zone,
        incarnation,
        state,
        stale_marker: mark,
        generation,
        full,
        disk_pressure: _,
        stopped,
        slowness,
        flags: _,
        explicit_flags: _,
        pending: _,
        hint_holders: _,
        rollback_count: _,
        lifecycle: _,
        weight: _,
    } = member;
    proto::Member {
        id: id.0,
        addr: addr.clone(),
        zone: zone.clone(),
        incarnation: id_to_bytes(incarnation.0),
        draining: *state == MemberState::Draining,
        away: *state == MemberState::Down,
        mark: mark.map(|StaleMarker { generation, closing }| proto::Mark { generation, closing }),
        generation: *generation,
        full: *full,
        stopped: *stopped,
        behind_on_erasures,
        slow_writes: slowness.is_slow(NodeOperation::Write),
        slow_reads: slowness.is_slow(NodeOperation::Read),
        bypass: slowness.active_bypass().map(|bypass| proto::WriteBypass {
            generation: bypass.generation,
            first_holder: bypass.holders[0].0,
            second_holder: bypass.holders[1].0,
        }),
    }
}

fn history_to_proto(history: &[PlacementEntry]) -> proto::SlotHistory {
    let entry = |entry: &PlacementEntry| proto::PlacementEntry {
        from: entry.from.0,
        after_day: entry.last_day_of_earlier_epochs.0,
        replicas: entry.replicas.iter().map(|node| node.0).collect(),
    };
    proto::SlotHistory {
        entries: history.iter().map(entry).collect(),
    }
}

fn state_from_proto(state: proto::ClusterState) -> Result<ClusterState, Status> {
    let settings = state
        .settings
        .ok_or_else(|| Status::data_loss("the cluster state has no settings"))?;
    let behind = state.members.iter().filter(|member| member.behind_on_erasures);
    let behind_on_erasures = behind.map(|member| NodeId(member.id)).collect();
    let members = state
        .members
        .into_iter()
        .map(member_from_proto)
        .collect::<Result<Vec<_>, _>>()?;
    let tenant_names = state.tenant_names.into_iter();
    Ok(ClusterState {
        cluster: ClusterId(
            id_from_bytes(&state.cluster).ok_or_else(|| Status::data_loss("a cluster id must have 16 bytes"))?,
        ),
        version: state.version,
        epoch: Epoch(state.epoch),
        settings: settings_from_proto(&settings)?,
        members: members.into_iter().map(|member| (member.id, member)).collect(),
        placement: Placement {
            slots: state.placement.into_iter().map(history_from_proto).collect(),
        },
        oldest_day: Date(state.oldest_day),
        trash: Default::default(),
        restore_hold: false,
        sealed: Epoch(state.sealed),
        placed_at: state.placed_at,
        transfers: RebalancingState {
            keeps_history: state.keeps_history,
            ..RebalancingState::default()
        },
        level: FeatureLevel(state.level).max(FeatureLevel::FIRST),
        settled_flags: Default::default(),
        today: Some(state.today).filter(|today| *today > 0).map(Date),
        oldest_day_by_space: Date::MIN,
        remote_write_lease: state.duty.map(lease_from_proto).unwrap_or_default(),
        recovery_epoch: Epoch(0),
        rejoined_branches: Default::default(),
        behind_on_erasures,
        members_key: None,
        erasures: Default::default(),
        backup_owner: Default::default(),
        verification: VerificationState {
            merged_from: state.merged_from.map(Epoch),
            running: state.running_verification.map(round_from_proto),
            last: state.last_verification.map(round_from_proto),
            ..VerificationState::default()
        },
        losses: Default::default(),
        revoked_sessions: Arc::new(state.revoked_sessions.unwrap_or_default().into()),
        tenants: tenants_from_proto(&state.tenants).into(),
        tenant_names: BoundTenantNames(tenant_names.map(|(tenant, name)| (TenantId(tenant), name)).collect()),
        tiering: TieringState {
            bucket_only_before: Date(state.bucket_only_before),
            ..TieringState::default()
        }
        .into(),
        downsampling: DownsamplingState::with_closed_before(Date(state.closed_before)).into(),
        readers: ReaderAssignment {
            current: state.readers.into_iter().map(NodeId).collect(),
            ..ReaderAssignment::default()
        },
    })
}

fn round_to_proto(round: &VerificationRound) -> proto::VerificationRound {
    proto::VerificationRound {
        epoch: round.epoch.0,
        duplicates_from: round.duplicates_from.map(|epoch| epoch.0),
        pass: round.pass.into(),
        differing_days: round.findings.differing_days.iter().map(|day| day.0).collect(),
    }
}

fn round_from_proto(round: proto::VerificationRound) -> VerificationRound {
    VerificationRound {
        number: 0,
        started_at: 0,
        epoch: Epoch(round.epoch),
        duplicates_from: round.duplicates_from.map(Epoch),
        pass: u8::try_from(round.pass).unwrap_or(u8::MAX),
        awaited: Default::default(),
        findings: VerificationFindings {
            differing_days: round.differing_days.into_iter().map(Date).collect(),
            ..VerificationFindings::default()
        },
    }
}

/// Converts a `RemoteWriteLease` to its message.
pub fn lease_to_proto(RemoteWriteLease { holder, beat, until }: RemoteWriteLease) -> proto::Duty {
    proto::Duty { holder, beat, until }
}

/// The inverse of [`lease_to_proto`].
pub fn lease_from_proto(proto::Duty { holder, beat, until }: proto::Duty) -> RemoteWriteLease {
    RemoteWriteLease { holder, beat, until }
}

fn settings_from_proto(settings: &proto::Settings) -> Result<ClusterSettings, Status> {
    let slots = u16::try_from(settings.slots).map_err(|_| Status::data_loss("too many slots"))?;
    if !slots.is_power_of_two() {
        return Err(Status::data_loss("the number of slots is not a power of two"));
    }
    Ok(ClusterSettings {
        replication_factor: u8::try_from(settings.replication_factor)
            .map_err(|_| Status::data_loss("too many replicas"))?,
        slots,
        retention_seconds: settings.retention_seconds,
    })
}

fn member_from_proto(member: proto::Member) -> Result<ClusterMember, Status> {
    let slowness = slowness_from_proto(&member);
    Ok(ClusterMember {
        id: NodeId(member.id),
        addr: member.addr,
        zone: member.zone,
        incarnation: Incarnation(
            id_from_bytes(&member.incarnation).ok_or_else(|| Status::data_loss("an incarnation must have 16 bytes"))?,
        ),
        state: match (member.draining, member.away) {
            (true, _) => MemberState::Draining,
            (false, true) => MemberState::Down,
            (false, false) => MemberState::Active,
        },
        stale_marker: member.mark.map(|mark| StaleMarker {
            generation: mark.generation,
            closing: mark.closing,
        }),
        generation: member.generation,
        full: member.full,
        disk_pressure: false,
        stopped: member.stopped,
        slowness,
        flags: None,
        explicit_flags: None,
        pending: Default::default(),
        hint_holders: None,
        rollback_count: 0,
        lifecycle: None,
        weight: Default::default(),
    })
}

fn slowness_from_proto(member: &proto::Member) -> MemberSlowness {
    let reports = [
        (NodeOperation::Write, member.slow_writes),
        (NodeOperation::Read, member.slow_reads),
    ];
    MemberSlowness {
        reports: reports
            .into_iter()
            .filter_map(|(operation, is_slow)| is_slow.then_some(operation))
            .collect(),
        bypass: member.bypass.as_ref().map(|bypass| WriteBypass {
            generation: bypass.generation,
            holders: [bypass.first_holder, bypass.second_holder].map(NodeId),
            is_active: true,
            redundant_holders: Default::default(),
        }),
    }
}

fn history_from_proto(history: proto::SlotHistory) -> Vec<PlacementEntry> {
    let entry = |entry: proto::PlacementEntry| PlacementEntry {
        from: Epoch(entry.from),
        last_day_of_earlier_epochs: Date(entry.after_day),
        replicas: entry.replicas.into_iter().map(NodeId).collect(),
        lost: 0,
    };
    history.entries.into_iter().map(entry).collect()
}
