//! Conversions between the types of the peer interface and their protobuf messages.

use crate::backup::BackupIdentity;
use crate::log_positions::LogPositionReport;
use crate::peer::{ConsensusMessage, LeaseOutcome, LeaseReply, LeaseRequest, NodeDates, NodeIntroduction};
use common_cluster::{
    ClusterId, DiskCapacity, FeatureLevel, HeartbeatReport, Incarnation, NewMember, NodeId, NodeLogPosition, NodeWeight,
};
use common_model::date::Date;
use common_server::rpc::{MAX_MESSAGE_BYTES, proto};
use std::time::Duration;

/// Maximum size of a Raft message without its body: two ids and the length prefixes.
const MAX_ENVELOPE_BYTES: usize = 64;
const _: () = assert!(
    ConsensusMessage::MAX_BODY_BYTES + MAX_ENVELOPE_BYTES <= MAX_MESSAGE_BYTES,
    "a full body has room in a message"
);

/// A malformed message from a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid message: {0}")]
pub(super) struct InvalidPeerMessage(pub(super) &'static str);

fn encode_id(id: u128) -> Vec<u8> {
    id.to_be_bytes().to_vec()
}

pub(super) fn decode_id(bytes: &[u8]) -> Result<u128, InvalidPeerMessage> {
    let bytes = bytes
        .try_into()
        .map_err(|_| InvalidPeerMessage("an id must have 16 bytes"))?;
    Ok(u128::from_be_bytes(bytes))
}

pub(super) fn encode_cluster_id(cluster: ClusterId) -> Vec<u8> {
    encode_id(cluster.0)
}

pub(super) fn member_to_proto(member: NewMember) -> proto::NodeRecord {
    proto::NodeRecord {
        node: member.id.0,
        addr: member.addr,
        zone: member.zone,
        incarnation: encode_id(member.incarnation.0).into(),
    }
}

pub(super) fn member_from_proto(record: proto::NodeRecord) -> Result<NewMember, InvalidPeerMessage> {
    Ok(NewMember {
        id: NodeId(record.node),
        addr: record.addr,
        zone: record.zone,
        incarnation: Incarnation(decode_id(&record.incarnation)?),
    })
}

pub(super) fn introduction_to_proto(introduction: NodeIntroduction) -> proto::Introduction {
    proto::Introduction {
        node: Some(member_to_proto(introduction.member)),
        cluster: introduction.cluster.map(encode_cluster_id).unwrap_or_default().into(),
        seen: introduction.discovered.into_iter().map(|node| node.0).collect(),
        standalone: introduction.standalone,
        version: introduction.version,
        remembered: introduction
            .log_positions
            .into_iter()
            .map(log_position_to_proto)
            .collect(),
        consensus: introduction
            .raft_group
            .map(encode_cluster_id)
            .unwrap_or_default()
            .into(),
        goes_on: introduction.has_stable_quorum,
        restored_from: introduction.restored_from.map(backup_to_proto),
        provisional_cluster: introduction
            .provisional_cluster
            .map(encode_cluster_id)
            .unwrap_or_default()
            .into(),
        process: introduction.process,
        plans_to_stop: introduction.plans_to_stop,
        member_addrs: introduction
            .member_addrs
            .into_iter()
            .map(|(node, addr)| (node.0, addr))
            .collect(),
    }
}

fn backup_to_proto(backup: BackupIdentity) -> proto::Backup {
    proto::Backup {
        name: backup.name,
        made_unix_ms: backup.created_unix_ms,
        id: backup.id.unwrap_or_default(),
        label: backup.label.unwrap_or_default(),
    }
}

fn backup_from_proto(message: proto::Backup) -> BackupIdentity {
    BackupIdentity {
        name: message.name,
        created_unix_ms: message.made_unix_ms,
        id: Some(message.id).filter(|id| !id.is_empty()),
        label: Some(message.label).filter(|label| !label.is_empty()),
    }
}

fn log_position_to_proto(position: LogPositionReport) -> proto::Remembered {
    proto::Remembered {
        node: position.node.0,
        incarnation: encode_id(position.incarnation.0).into(),
        life: position.rollback_count,
        log_mark: position.progress.sync_marker,
        version: position.progress.version,
    }
}

fn log_position_from_proto(message: &proto::Remembered) -> Result<LogPositionReport, InvalidPeerMessage> {
    Ok(LogPositionReport {
        node: NodeId(message.node),
        incarnation: Incarnation(decode_id(&message.incarnation)?),
        rollback_count: message.life,
        progress: NodeLogPosition {
            sync_marker: message.log_mark,
            version: message.version,
        },
    })
}

fn decode_cluster_id(bytes: &[u8]) -> Result<Option<ClusterId>, InvalidPeerMessage> {
    if bytes.is_empty() {
        Ok(None)
    } else {
        Ok(Some(ClusterId(decode_id(bytes)?)))
    }
}

pub(super) fn introduction_from_proto(message: proto::Introduction) -> Result<NodeIntroduction, InvalidPeerMessage> {
    let record = message
        .node
        .ok_or(InvalidPeerMessage("the introduction has no node id"))?;
    Ok(NodeIntroduction {
        member: member_from_proto(record)?,
        cluster: decode_cluster_id(&message.cluster)?,
        discovered: message.seen.into_iter().map(NodeId).collect(),
        standalone: message.standalone,
        version: message.version,
        log_positions: message
            .remembered
            .iter()
            .map(log_position_from_proto)
            .collect::<Result<_, _>>()?,
        raft_group: decode_cluster_id(&message.consensus)?,
        has_stable_quorum: message.goes_on,
        restored_from: message.restored_from.map(backup_from_proto),
        provisional_cluster: decode_cluster_id(&message.provisional_cluster)?,
        process: message.process,
        plans_to_stop: message.plans_to_stop,
        member_addrs: message
            .member_addrs
            .into_iter()
            .map(|(node, addr)| (NodeId(node), addr))
            .collect(),
    })
}

pub(super) fn raft_message_to_proto(message: ConsensusMessage) -> proto::RaftMessage {
    proto::RaftMessage {
        cluster: encode_cluster_id(message.raft_group).into(),
        target: message.target.0,
        body: message.body.into(),
    }
}

pub(super) fn lease_request_to_proto(request: LeaseRequest) -> proto::LeaseRequest {
    proto::LeaseRequest {
        node: request.node.0,
        incarnation: encode_id(request.incarnation.0).into(),
        version: request.version,
        healthy: request.healthy,
        level: request.level.0,
        weight: request.weight.thousandths(),
        prepared_readers: request.prepared_readers,
        today: request.dates.today.0,
        newest_day: request.dates.newest_day.0,
        has_spans_of_today: request.dates.has_spans_of_today,
        damaged: request.report.corrupt_items,
        disk_hangs: request.report.is_disk_stalled,
        writes_stalled: request.report.are_writes_stalled,
        rewrite_waits: request.report.is_rewrite_waiting,
        restore_warns: request.report.has_restore_warnings,
        transfer_waits: request.report.is_transfer_waiting,
        room: request.report.capacity.map(disk_capacity_to_proto),
        log_mark: request.report.position.sync_marker,
    }
}

fn disk_capacity_to_proto(capacity: DiskCapacity) -> proto::Room {
    let DiskCapacity {
        disk_bytes: disk,
        data_bytes: data,
        limit_bytes: limit,
        ceiling_bytes: ceiling,
        unrelated_bytes: foreign,
        day_bytes: day,
        reclaimable_bytes: reclaimable,
    } = capacity;
    proto::Room {
        disk,
        data,
        limit,
        foreign,
        // Release 0.7.0 takes zero for a missing value.
        ceiling: ceiling.max(1),
        day,
        reclaimable,
    }
}

fn disk_capacity_from_proto(message: &proto::Room) -> DiskCapacity {
    DiskCapacity {
        disk_bytes: message.disk,
        data_bytes: message.data,
        limit_bytes: message.limit,
        ceiling_bytes: message.ceiling,
        day_bytes: message.day,
        reclaimable_bytes: message.reclaimable,
        unrelated_bytes: message.foreign,
    }
}

pub(super) fn lease_request_from_proto(message: &proto::LeaseRequest) -> Result<LeaseRequest, InvalidPeerMessage> {
    Ok(LeaseRequest {
        node: NodeId(message.node),
        incarnation: Incarnation(decode_id(&message.incarnation)?),
        version: message.version,
        healthy: message.healthy,
        level: FeatureLevel(message.level),
        weight: NodeWeight::from_thousandths(message.weight).unwrap_or_default(),
        prepared_readers: message.prepared_readers,
        dates: NodeDates {
            today: Date(message.today),
            newest_day: Date(message.newest_day),
            has_spans_of_today: message.has_spans_of_today,
        },
        report: HeartbeatReport {
            corrupt_items: message.damaged,
            is_disk_stalled: message.disk_hangs,
            are_writes_stalled: message.writes_stalled,
            is_rewrite_waiting: message.rewrite_waits,
            has_restore_warnings: message.restore_warns,
            is_transfer_waiting: message.transfer_waits,
            capacity: message.room.as_ref().map(disk_capacity_from_proto),
            position: NodeLogPosition {
                sync_marker: message.log_mark,
                version: message.version,
            },
        },
    })
}

pub(super) fn lease_reply_to_proto(reply: LeaseReply) -> proto::LeaseResponse {
    use proto::lease_response::Outcome;
    let (outcome, lease) = match reply.outcome {
        LeaseOutcome::Granted(lease) => (Outcome::Granted, lease),
        LeaseOutcome::Denied => (Outcome::Denied, Duration::ZERO),
        LeaseOutcome::NotMember => (Outcome::NoMember, Duration::ZERO),
        LeaseOutcome::NotLeader => (Outcome::NotLeader, Duration::ZERO),
    };
    let reports = reply
        .live
        .iter()
        .filter(|(_, report)| **report != HeartbeatReport::default());
    proto::LeaseResponse {
        outcome: outcome.into(),
        lease_micros: u64::try_from(lease.as_micros()).unwrap_or(0),
        live: reply.live.keys().map(|node| node.0).collect(),
        reports: reports.map(report_to_proto).collect(),
    }
}

fn report_to_proto((node, report): (&NodeId, &HeartbeatReport)) -> proto::NodeReport {
    proto::NodeReport {
        node: node.0,
        damaged: report.corrupt_items,
        disk_hangs: report.is_disk_stalled,
        writes_stalled: report.are_writes_stalled,
        rewrite_waits: report.is_rewrite_waiting,
        restore_warns: report.has_restore_warnings,
        transfer_waits: report.is_transfer_waiting,
        room: report.capacity.map(disk_capacity_to_proto),
        log_mark: report.position.sync_marker,
        version: report.position.version,
    }
}

pub(super) fn lease_reply_from_proto(message: &proto::LeaseResponse) -> LeaseReply {
    use proto::lease_response::Outcome;
    let outcome = match message.outcome() {
        Outcome::Granted => LeaseOutcome::Granted(Duration::from_micros(message.lease_micros)),
        Outcome::Denied => LeaseOutcome::Denied,
        Outcome::NoMember => LeaseOutcome::NotMember,
        Outcome::NotLeader => LeaseOutcome::NotLeader,
    };
    let node_report = |node: u64| {
        let report = message.reports.iter().find(|report| report.node == node);
        let report = report.map_or_else(HeartbeatReport::default, |report| HeartbeatReport {
            corrupt_items: report.damaged,
            is_disk_stalled: report.disk_hangs,
            are_writes_stalled: report.writes_stalled,
            is_rewrite_waiting: report.rewrite_waits,
            has_restore_warnings: report.restore_warns,
            is_transfer_waiting: report.transfer_waits,
            capacity: report.room.as_ref().map(disk_capacity_from_proto),
            position: NodeLogPosition {
                sync_marker: report.log_mark,
                version: report.version,
            },
        });
        (NodeId(node), report)
    };
    LeaseReply {
        outcome,
        live: message.live.iter().copied().map(node_report).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROGRESS: NodeLogPosition = NodeLogPosition {
        sync_marker: 11,
        version: 5,
    };

    #[test]
    fn messages_round_trip() {
        let mut sent = NodeIntroduction {
            member: NewMember {
                id: NodeId(1),
                addr: "a:1".into(),
                zone: "z".into(),
                incarnation: Incarnation(u128::MAX - 1),
            },
            cluster: None,
            discovered: vec![NodeId(1), NodeId(u64::MAX)],
            standalone: true,
            version: 5,
            log_positions: vec![LogPositionReport {
                node: NodeId(7),
                incarnation: Incarnation(8),
                rollback_count: 9,
                progress: PROGRESS,
            }],
            raft_group: Some(ClusterId(6)),
            has_stable_quorum: true,
            restored_from: Some(crate::testing::backup("monday", Some("1"))),
            provisional_cluster: Some(ClusterId(10)),
            process: 11,
            plans_to_stop: true,
            member_addrs: [(NodeId(7), "b:1".to_owned())].into(),
        };
        assert_eq!(
            introduction_from_proto(introduction_to_proto(sent.clone())),
            Ok(sent.clone())
        );
        sent.cluster = Some(ClusterId(0));
        sent.restored_from = Some(crate::testing::backup("monday", None));
        assert_eq!(introduction_from_proto(introduction_to_proto(sent.clone())), Ok(sent));
        let report = HeartbeatReport {
            corrupt_items: 6,
            is_disk_stalled: true,
            are_writes_stalled: true,
            is_rewrite_waiting: true,
            has_restore_warnings: true,
            is_transfer_waiting: true,
            capacity: Some(DiskCapacity {
                disk_bytes: 7,
                data_bytes: 8,
                limit_bytes: 9,
                ceiling_bytes: 11,
                unrelated_bytes: 10,
                day_bytes: 2,
                reclaimable_bytes: 3,
            }),
            position: PROGRESS,
        };
        let request = LeaseRequest {
            node: NodeId(3),
            incarnation: Incarnation(4),
            version: 5,
            healthy: true,
            level: FeatureLevel::NEWEST,
            weight: "2.5".parse().unwrap(),
            prepared_readers: 12,
            dates: NodeDates {
                today: Date(20_000),
                newest_day: Date(20_001),
                has_spans_of_today: true,
            },
            report,
        };
        assert_eq!(lease_request_from_proto(&lease_request_to_proto(request)), Ok(request));
        for outcome in [
            LeaseOutcome::Granted(Duration::from_micros(7)),
            LeaseOutcome::Denied,
            LeaseOutcome::NotMember,
            LeaseOutcome::NotLeader,
        ] {
            let reply = LeaseReply {
                outcome,
                live: [(NodeId(1), HeartbeatReport::default()), (NodeId(5), report)].into(),
            };
            assert_eq!(lease_reply_from_proto(&lease_reply_to_proto(reply.clone())), reply);
        }
    }

    #[test]
    fn malformed_messages_are_rejected() {
        assert!(introduction_from_proto(proto::Introduction::default()).is_err());
        assert!(member_from_proto(proto::NodeRecord::default()).is_err());
        assert!(lease_request_from_proto(&proto::LeaseRequest::default()).is_err());
    }
}
