//! The contract's types as messages and back.

use crate::cluster::backup::Backup;
use crate::cluster::peer::{Calendar, ConsensusMessage, Introduction, LeaseOutcome, LeaseReply, LeaseRequest};
use crate::cluster::witnesses::Remembered;
use common::cluster::{ClusterId, Incarnation, Level, NewMember, NodeId, Progress, Report, Room};
use common::rpc::{MAX_MESSAGE, proto};
use std::time::Duration;

/// The rest of a message beside its body: two ids, and the lengths of all.
const HEAD: usize = 64;
const _: () = assert!(
    ConsensusMessage::MAX_BODY + HEAD <= MAX_MESSAGE,
    "a full body has room in a message"
);

/// A message that breaks the rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid message: {0}")]
pub(super) struct BadMessage(pub(super) &'static str);

fn bytes_of(id: u128) -> Vec<u8> {
    id.to_be_bytes().to_vec()
}

pub(super) fn id_of(bytes: &[u8]) -> Result<u128, BadMessage> {
    let bytes = bytes.try_into().map_err(|_| BadMessage("an id must have 16 bytes"))?;
    Ok(u128::from_be_bytes(bytes))
}

pub(super) fn cluster_bytes(cluster: ClusterId) -> Vec<u8> {
    bytes_of(cluster.0)
}

pub(super) fn record(member: NewMember) -> proto::NodeRecord {
    proto::NodeRecord {
        node: member.id.0,
        addr: member.addr,
        zone: member.zone,
        incarnation: bytes_of(member.incarnation.0).into(),
    }
}

pub(super) fn member_of(record: proto::NodeRecord) -> Result<NewMember, BadMessage> {
    Ok(NewMember {
        id: NodeId(record.node),
        addr: record.addr,
        zone: record.zone,
        incarnation: Incarnation(id_of(&record.incarnation)?),
    })
}

pub(super) fn introduction(introduction: Introduction) -> proto::Introduction {
    proto::Introduction {
        node: Some(record(introduction.member)),
        cluster: introduction.cluster.map(cluster_bytes).unwrap_or_default().into(),
        seen: introduction.seen.into_iter().map(|node| node.0).collect(),
        standalone: introduction.standalone,
        version: introduction.version,
        remembered: introduction.remembered.into_iter().map(remembered_message).collect(),
        consensus: introduction.consensus.map(cluster_bytes).unwrap_or_default().into(),
        goes_on: introduction.goes_on,
        restored_from: introduction.restored_from.map(backup_message),
    }
}

fn backup_message(backup: Backup) -> proto::Backup {
    proto::Backup {
        name: backup.name,
        made_unix_ms: backup.made_unix_ms,
        id: backup.id.unwrap_or_default(),
    }
}

fn backup_from_message(message: proto::Backup) -> Backup {
    Backup {
        name: message.name,
        made_unix_ms: message.made_unix_ms,
        id: Some(message.id).filter(|id| !id.is_empty()),
    }
}

fn remembered_message(remembered: Remembered) -> proto::Remembered {
    proto::Remembered {
        node: remembered.node.0,
        incarnation: bytes_of(remembered.incarnation.0).into(),
        life: remembered.life,
        log_mark: remembered.progress.log_mark,
        version: remembered.progress.version,
    }
}

fn remembered_of(message: &proto::Remembered) -> Result<Remembered, BadMessage> {
    Ok(Remembered {
        node: NodeId(message.node),
        incarnation: Incarnation(id_of(&message.incarnation)?),
        life: message.life,
        progress: Progress {
            log_mark: message.log_mark,
            version: message.version,
        },
    })
}

fn cluster_of(bytes: &[u8]) -> Result<Option<ClusterId>, BadMessage> {
    match bytes.is_empty() {
        true => Ok(None),
        false => Ok(Some(ClusterId(id_of(bytes)?))),
    }
}

pub(super) fn introduction_of(message: proto::Introduction) -> Result<Introduction, BadMessage> {
    let record = message.node.ok_or(BadMessage("the introduction has no node id"))?;
    Ok(Introduction {
        member: member_of(record)?,
        cluster: cluster_of(&message.cluster)?,
        seen: message.seen.into_iter().map(NodeId).collect(),
        standalone: message.standalone,
        version: message.version,
        remembered: message.remembered.iter().map(remembered_of).collect::<Result<_, _>>()?,
        consensus: cluster_of(&message.consensus)?,
        goes_on: message.goes_on,
        restored_from: message.restored_from.map(backup_from_message),
    })
}

pub(super) fn raft_message(message: ConsensusMessage) -> proto::RaftMessage {
    proto::RaftMessage {
        cluster: cluster_bytes(message.consensus).into(),
        target: message.target.0,
        body: message.body.into(),
    }
}

pub(super) fn lease_request(request: LeaseRequest) -> proto::LeaseRequest {
    proto::LeaseRequest {
        node: request.node.0,
        incarnation: bytes_of(request.incarnation.0).into(),
        version: request.version,
        healthy: request.healthy,
        level: request.level.0,
        today: request.calendar.today,
        newest_day: request.calendar.newest_day,
        has_spans_of_today: request.calendar.has_spans_of_today,
        damaged: request.report.damaged,
        disk_hangs: request.report.disk_hangs,
        room: request.report.room.map(room),
        log_mark: request.report.progress.log_mark,
    }
}

fn room(room: Room) -> proto::Room {
    let Room {
        disk,
        data,
        limit,
        foreign,
    } = room;
    proto::Room {
        disk,
        data,
        limit,
        foreign,
    }
}

fn room_of(room: &proto::Room) -> Room {
    Room {
        disk: room.disk,
        data: room.data,
        limit: room.limit,
        foreign: room.foreign,
    }
}

pub(super) fn lease_request_of(message: &proto::LeaseRequest) -> Result<LeaseRequest, BadMessage> {
    Ok(LeaseRequest {
        node: NodeId(message.node),
        incarnation: Incarnation(id_of(&message.incarnation)?),
        version: message.version,
        healthy: message.healthy,
        level: Level(message.level).max(Level::FIRST),
        calendar: Calendar {
            today: message.today,
            newest_day: message.newest_day,
            has_spans_of_today: message.has_spans_of_today,
        },
        report: Report {
            damaged: message.damaged,
            disk_hangs: message.disk_hangs,
            room: message.room.as_ref().map(room_of),
            progress: Progress {
                log_mark: message.log_mark,
                version: message.version,
            },
        },
    })
}

pub(super) fn lease_response(reply: LeaseReply) -> proto::LeaseResponse {
    use proto::lease_response::Outcome;
    let (outcome, lease) = match reply.outcome {
        LeaseOutcome::Granted(lease) => (Outcome::Granted, lease),
        LeaseOutcome::Denied => (Outcome::Denied, Duration::ZERO),
        LeaseOutcome::NoMember => (Outcome::NoMember, Duration::ZERO),
        LeaseOutcome::NotLeader => (Outcome::NotLeader, Duration::ZERO),
    };
    let reports = reply.live.iter().filter(|(_, report)| **report != Report::default());
    proto::LeaseResponse {
        outcome: outcome.into(),
        lease_micros: u64::try_from(lease.as_micros()).unwrap_or(0),
        live: reply.live.keys().map(|node| node.0).collect(),
        reports: reports.map(report_message).collect(),
    }
}

fn report_message((node, report): (&NodeId, &Report)) -> proto::NodeReport {
    proto::NodeReport {
        node: node.0,
        damaged: report.damaged,
        disk_hangs: report.disk_hangs,
        room: report.room.map(room),
        log_mark: report.progress.log_mark,
        version: report.progress.version,
    }
}

pub(super) fn lease_reply_of(message: &proto::LeaseResponse) -> LeaseReply {
    use proto::lease_response::Outcome;
    let outcome = match message.outcome() {
        Outcome::Granted => LeaseOutcome::Granted(Duration::from_micros(message.lease_micros)),
        Outcome::Denied => LeaseOutcome::Denied,
        Outcome::NoMember => LeaseOutcome::NoMember,
        Outcome::NotLeader => LeaseOutcome::NotLeader,
    };
    let said = |node: u64| {
        let report = message.reports.iter().find(|report| report.node == node);
        let report = report.map_or_else(Report::default, |report| Report {
            damaged: report.damaged,
            disk_hangs: report.disk_hangs,
            room: report.room.as_ref().map(room_of),
            progress: Progress {
                log_mark: report.log_mark,
                version: report.version,
            },
        });
        (NodeId(node), report)
    };
    LeaseReply {
        outcome,
        live: message.live.iter().copied().map(said).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROGRESS: Progress = Progress {
        log_mark: 11,
        version: 5,
    };

    #[test]
    fn messages_come_back_as_they_went() {
        let mut sent = Introduction {
            member: NewMember {
                id: NodeId(1),
                addr: "a:1".into(),
                zone: "z".into(),
                incarnation: Incarnation(u128::MAX - 1),
            },
            cluster: None,
            seen: vec![NodeId(1), NodeId(u64::MAX)],
            standalone: true,
            version: 5,
            remembered: vec![Remembered {
                node: NodeId(7),
                incarnation: Incarnation(8),
                life: 9,
                progress: PROGRESS,
            }],
            consensus: Some(ClusterId(6)),
            goes_on: true,
            restored_from: Some(crate::cluster::testing::backup("monday", Some("1"))),
        };
        assert_eq!(introduction_of(introduction(sent.clone())), Ok(sent.clone()));
        sent.cluster = Some(ClusterId(0));
        sent.restored_from = Some(crate::cluster::testing::backup("monday", None));
        assert_eq!(introduction_of(introduction(sent.clone())), Ok(sent));
        let report = Report {
            damaged: 6,
            disk_hangs: true,
            room: Some(Room {
                disk: 7,
                data: 8,
                limit: 9,
                foreign: 10,
            }),
            progress: PROGRESS,
        };
        let request = LeaseRequest {
            node: NodeId(3),
            incarnation: Incarnation(4),
            version: 5,
            healthy: true,
            level: Level::NEWEST,
            calendar: Calendar {
                today: 20_000,
                newest_day: 20_001,
                has_spans_of_today: true,
            },
            report,
        };
        assert_eq!(lease_request_of(&lease_request(request)), Ok(request));
        for outcome in [
            LeaseOutcome::Granted(Duration::from_micros(7)),
            LeaseOutcome::Denied,
            LeaseOutcome::NoMember,
            LeaseOutcome::NotLeader,
        ] {
            let reply = LeaseReply {
                outcome,
                live: [(NodeId(1), Report::default()), (NodeId(5), report)].into(),
            };
            assert_eq!(lease_reply_of(&lease_response(reply.clone())), reply);
        }
    }

    #[test]
    fn broken_messages_are_refused() {
        assert!(introduction_of(proto::Introduction::default()).is_err());
        assert!(member_of(proto::NodeRecord::default()).is_err());
        assert!(lease_request_of(&proto::LeaseRequest::default()).is_err());
    }
}
