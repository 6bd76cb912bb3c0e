//! What starts with flags and operators' commands do to the settings of a cluster.

use crate::cluster::*;
use proptest::prelude::*;

const DAY: u64 = 86_400;
/// Of the last release
const LAST: Level = Level::LOST_HINTS;

/// A cluster whose members keep spans for a week, by their flags and in fact.
#[derive(Clone)]
struct Cluster(Option<ClusterState>);

fn member(id: u64) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("n{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(1),
    }
}

impl Cluster {
    /// Whose nodes have not told their flags.
    fn upgraded(members: u64, level: Level) -> Self {
        let settings = Settings {
            replication_factor: 2,
            slots: 8,
            retention_seconds: 7 * DAY,
        };
        Self(Some(ClusterState {
            members: (1..=members).map(|id| (NodeId(id), member(id).into())).collect(),
            level,
            ..ClusterState::new(ClusterId(1), settings)
        }))
    }

    fn new(members: u64, level: Level) -> Self {
        let mut cluster = Self::upgraded(members, level);
        (1..=members).for_each(|node| cluster.reports(node, 2, 7));
        cluster
    }

    /// A node of the last release starts.
    fn reports(&mut self, node: u64, copies: u8, days: u64) {
        self.run(&Command::ReportFlags {
            node: NodeId(node),
            flags: SettingsOfFlags {
                replication_factor: copies,
                retention_seconds: days * DAY,
            },
            restarted: true,
        });
    }

    /// A node starts with the flags that are given.
    fn starts(&mut self, node: u64, copies: impl Into<Option<u8>>, days: impl Into<Option<u64>>) {
        self.run(&Command::TellFlags {
            node: NodeId(node),
            given: GivenFlags {
                replication_factor: copies.into(),
                retention_seconds: days.into().map(|days| days * DAY),
            },
            restarted: true,
        });
    }

    fn sets_days(&mut self, days: u64) {
        self.run(&Command::SetRetention { seconds: days * DAY });
    }

    fn run(&mut self, command: &Command) {
        apply(&mut self.0, command).unwrap();
    }

    fn state(&self) -> &ClusterState {
        self.0.as_ref().unwrap()
    }

    /// Copies, and days that spans are kept
    fn settings(&self) -> (u8, u64) {
        let settings = &self.state().settings;
        (settings.replication_factor, settings.retention_seconds / DAY)
    }

    /// What waits, and for how many nodes.
    fn waiting(&self) -> Vec<(Waiting, usize)> {
        let waiting = self.state().waiting().into_iter();
        waiting.map(|(waiting, nodes)| (waiting, nodes.len())).collect()
    }
}

fn days(days: u64) -> Waiting {
    Waiting::Retention { seconds: days * DAY }
}

#[test]
fn a_node_without_flags_changes_nothing() {
    let mut cluster = Cluster::new(3, Level::NEWEST);
    cluster.sets_days(30);
    for _ in 0..2 {
        (1..=3).for_each(|node| cluster.starts(node, None, None));
        assert_eq!((cluster.settings(), cluster.waiting()), ((2, 30), vec![]));
    }
}

#[test]
fn more_holds_at_once_while_flags_are_changed_node_by_node() {
    for level in [LAST, Level::NEWEST] {
        let mut cluster = Cluster::new(3, level);
        cluster.reports(1, 3, 30);
        assert_eq!(cluster.settings(), (3, 30));
        cluster.reports(2, 2, 7);
        assert_eq!(cluster.settings(), (3, 30), "it has crashed before its turn");
        cluster.reports(2, 3, 30);
        cluster.reports(3, 3, 30);
        assert_eq!((cluster.settings(), cluster.waiting()), ((3, 30), vec![]));
    }
}

#[test]
fn less_waits_while_flags_are_changed_node_by_node() {
    let mut cluster = Cluster::new(3, Level::NEWEST);
    cluster.starts(1, 1, 3);
    assert_eq!(cluster.settings(), (2, 7));
    assert_eq!(cluster.waiting(), [(Waiting::Copies(1), 1), (days(3), 1)]);
    cluster.starts(2, 1, 3);
    assert_eq!(cluster.waiting(), [(Waiting::Copies(1), 2), (days(3), 2)]);
    cluster.sets_days(3);
    assert_eq!(
        (cluster.settings(), cluster.waiting()),
        ((2, 3), vec![(Waiting::Copies(1), 2)])
    );
    cluster.starts(3, 1, 3);
    assert_eq!(
        (cluster.settings(), cluster.waiting()),
        ((2, 3), vec![(Waiting::Copies(1), 3)])
    );
    let accepted = Settings {
        replication_factor: 1,
        ..cluster.state().settings.clone()
    };
    cluster.run(&Command::SetSettings(accepted));
    assert_eq!((cluster.settings(), cluster.waiting()), ((1, 3), vec![]));
}

#[test]
fn a_typo_that_is_corrected_waits_no_longer() {
    let mut cluster = Cluster::new(3, Level::NEWEST);
    for corrected in [Some(7), None] {
        cluster.starts(1, 2, 3);
        assert_eq!(cluster.waiting(), [(days(3), 1)]);
        cluster.starts(1, 2, corrected);
        assert_eq!((cluster.settings(), cluster.waiting()), ((2, 7), vec![]));
    }
}

#[test]
fn what_an_operator_declines_is_not_asked_again() {
    let mut cluster = Cluster::new(3, Level::NEWEST);
    cluster.starts(1, 2, 3);
    let version = cluster.state().version;
    cluster.sets_days(7);
    assert!(cluster.state().version > version, "other nodes have to hear of it");
    assert_eq!((cluster.settings(), cluster.waiting()), ((2, 7), vec![]));
    (1..=3).for_each(|node| cluster.starts(node, 2, 3));
    assert_eq!((cluster.settings(), cluster.waiting()), ((2, 7), vec![]));
    cluster.starts(1, 2, 4);
    assert_eq!(cluster.waiting(), [(days(4), 1)], "that is another question");
}

/// Also where a node of the last release sends what it always sends.
#[test]
fn the_command_of_the_last_release_shortens_only_while_such_a_node_is_a_member() {
    for (level, kept) in [(LAST, (1, 3)), (Level::NEWEST, (2, 7))] {
        let mut cluster = Cluster::new(3, level);
        cluster.reports(1, 1, 3);
        assert_eq!(cluster.settings(), kept, "{level:?}");
    }
}

#[test]
fn a_restart_does_not_undo_what_an_operator_has_set() {
    for level in [LAST, Level::NEWEST] {
        let mut cluster = Cluster::new(3, level);
        cluster.sets_days(90);
        (1..=3).for_each(|node| cluster.reports(node, 2, 7));
        assert_eq!(cluster.settings(), (2, 90));
        cluster.reports(1, 3, 7);
        assert_eq!(cluster.settings(), (3, 90), "only the other flag is another one");
        cluster.sets_days(60);
        (2..=3).for_each(|node| cluster.reports(node, 3, 7));
        assert_eq!((cluster.settings(), cluster.waiting()), ((3, 60), vec![]));
    }
}

#[test]
fn a_node_that_joins_changes_nothing() {
    for level in [LAST, Level::NEWEST] {
        let mut cluster = Cluster::new(2, level);
        cluster.run(&Command::AddMember(member(9)));
        for _ in 0..2 {
            cluster.reports(9, 1, 365);
            assert_eq!((cluster.settings(), cluster.waiting()), ((2, 7), vec![]));
        }
    }
}

#[test]
fn an_upgrade_takes_the_longer_retention_that_the_first_release_ignored() {
    for level in [LAST, Level::NEWEST] {
        let mut cluster = Cluster::upgraded(3, level);
        (1..=3).for_each(|node| cluster.reports(node, 3, 30));
        assert_eq!(cluster.settings(), (2, 30), "copies may have been set by command");
        let mut cluster = Cluster::upgraded(3, level);
        (1..=3).for_each(|node| cluster.reports(node, 2, 3));
        assert_eq!(cluster.settings(), (2, 7), "an upgrade deletes nothing");
    }
}

#[test]
fn impossible_flags_are_refused_and_not_remembered() {
    for level in [LAST, Level::NEWEST] {
        let mut cluster = Cluster::new(1, level);
        let before = cluster.0.clone();
        let flags = SettingsOfFlags {
            replication_factor: 0,
            retention_seconds: DAY,
        };
        let command = Command::ReportFlags {
            node: NodeId(1),
            flags,
            restarted: true,
        };
        assert!(apply(&mut cluster.0, &command).is_err());
        assert_eq!(cluster.0, before);
    }
}

#[test]
fn a_limit_of_the_disk_is_accepted_for_all_that_ask() {
    let mut cluster = Cluster::new(3, Level::NEWEST);
    let (limit, first_day_kept) = (DiskLimit::Percent(90), 20_000);
    let asks = |node: u64, limit: DiskLimit| Command::AskLimit {
        node: NodeId(node),
        asked: Some(AskedLimit {
            limit,
            first_day_kept,
            is_accepted: false,
        }),
    };
    cluster.run(&asks(1, limit));
    cluster.run(&asks(2, limit));
    cluster.run(&asks(3, DiskLimit::Percent(50)));
    cluster.run(&Command::AcceptLimit(limit));
    let other = Waiting::DiskLimit {
        limit: DiskLimit::Percent(50),
        first_day_kept,
    };
    assert_eq!(cluster.waiting(), [(other, 1)]);
    let is_accepted = |node: u64| {
        cluster.state().members[&NodeId(node)]
            .asked
            .disk_limit
            .unwrap()
            .is_accepted
    };
    assert_eq!([1, 2, 3].map(is_accepted), [true, true, false]);
    cluster.run(&Command::AskLimit {
        node: NodeId(1),
        asked: None,
    });
    assert_eq!(cluster.state().members[&NodeId(1)].asked.disk_limit, None);
}

/// Whoever starts nodes, with whatever flags.
fn starts() -> impl Strategy<Value = Vec<(u64, Option<u8>, Option<u64>, bool)>> {
    let copies = proptest::option::of(1_u8..5);
    let days = proptest::option::of(1_u64..20);
    proptest::collection::vec((1_u64..4, copies, days, any::<bool>()), 0..30)
}

proptest! {
    #[test]
    fn nothing_that_a_sequence_of_starts_does_deletes(starts in starts(), is_new in any::<bool>()) {
        let mut cluster = match is_new {
            true => Cluster::new(3, Level::NEWEST),
            false => Cluster::upgraded(3, Level::NEWEST),
        };
        cluster.run(&Command::SetToday { day: 20_000, is_jump: true });
        for (node, copies, days, is_of_last_release) in starts {
            let (before, oldest) = (cluster.settings(), cluster.state().oldest_day);
            match is_of_last_release {
                true => cluster.reports(node, copies.unwrap_or(2), days.unwrap_or(7)),
                false => cluster.starts(node, copies, days),
            }
            let after = cluster.settings();
            prop_assert!(after.0 >= before.0 && after.1 >= before.1, "{before:?} {after:?}");
            prop_assert!(cluster.state().oldest_day <= oldest);
            if copies.is_none() && days.is_none() && !is_of_last_release {
                prop_assert_eq!(after, before);
            }
        }
    }
}
