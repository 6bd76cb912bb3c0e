//! Tests how node flags and admin commands change the cluster-wide settings.

use crate::*;
use common_model::date::Date;
use proptest::prelude::*;

const SECONDS_PER_DAY: u64 = 86_400;
/// The feature level of release 0.2.0.
const PREVIOUS_LEVEL: FeatureLevel = FeatureLevel::LOST_HINTS;

/// A cluster with a retention of one week, both in its settings and in its members' flags.
#[derive(Clone)]
struct SettingsFixture(Option<ClusterState>);

fn member(id: u64) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("n{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(1),
    }
}

impl SettingsFixture {
    /// Creates a cluster whose nodes have not reported their flags.
    fn upgraded(members: u64, level: FeatureLevel) -> Self {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 8,
            retention_seconds: 7 * SECONDS_PER_DAY,
        };
        Self(Some(ClusterState {
            members: (1..=members).map(|id| (NodeId(id), member(id).into())).collect(),
            level,
            ..ClusterState::new(ClusterId(1), settings)
        }))
    }

    fn new(members: u64, level: FeatureLevel) -> Self {
        let mut cluster = Self::upgraded(members, level);
        (1..=members).for_each(|node| cluster.start_previous_release(node, 2, 7));
        cluster
    }

    /// Starts a node of release 0.2.0.
    fn start_previous_release(&mut self, node: u64, replication_factor: u8, days: u64) {
        self.run(&ClusterCommand::ReportFlags {
            node: NodeId(node),
            flags: ResolvedFlags {
                replication_factor,
                retention_seconds: days * SECONDS_PER_DAY,
            },
            restarted: true,
        });
    }

    /// Starts a node with these explicit flags.
    fn start_node(&mut self, node: u64, replication_factor: impl Into<Option<u8>>, days: impl Into<Option<u64>>) {
        self.run(&ClusterCommand::ReportExplicitFlags {
            node: NodeId(node),
            given: ExplicitFlags {
                replication_factor: replication_factor.into(),
                retention_seconds: days.into().map(|days| days * SECONDS_PER_DAY),
            },
            restarted: true,
        });
    }

    fn set_retention_days(&mut self, days: u64) {
        self.run(&ClusterCommand::SetRetention {
            seconds: days * SECONDS_PER_DAY,
        });
    }

    fn run(&mut self, command: &ClusterCommand) {
        apply(&mut self.0, command).unwrap();
    }

    fn state(&self) -> &ClusterState {
        self.0.as_ref().unwrap()
    }

    /// Returns the replication factor and the retention in days.
    fn settings(&self) -> (u8, u64) {
        let settings = &self.state().settings;
        (
            settings.replication_factor,
            settings.retention_seconds / SECONDS_PER_DAY,
        )
    }

    /// Returns the pending changes, each with the number of nodes that request it.
    fn pending(&self) -> Vec<(PendingChange, usize)> {
        let pending = self.state().pending_changes().into_iter();
        pending.map(|(pending, nodes)| (pending, nodes.len())).collect()
    }
}

fn pending_retention(days: u64) -> PendingChange {
    PendingChange::Retention {
        seconds: days * SECONDS_PER_DAY,
    }
}

#[test]
fn a_node_without_flags_changes_nothing() {
    let mut cluster = SettingsFixture::new(3, FeatureLevel::NEWEST);
    cluster.set_retention_days(30);
    for _ in 0..2 {
        (1..=3).for_each(|node| cluster.start_node(node, None, None));
        assert_eq!((cluster.settings(), cluster.pending()), ((2, 30), vec![]));
    }
}

#[test]
fn higher_values_apply_immediately_during_a_rolling_flag_change() {
    for level in [PREVIOUS_LEVEL, FeatureLevel::NEWEST] {
        let mut cluster = SettingsFixture::new(3, level);
        cluster.start_previous_release(1, 3, 30);
        assert_eq!(cluster.settings(), (3, 30));
        cluster.start_previous_release(2, 2, 7);
        assert_eq!(cluster.settings(), (3, 30), "the node crashed before it was upgraded");
        cluster.start_previous_release(2, 3, 30);
        cluster.start_previous_release(3, 3, 30);
        assert_eq!((cluster.settings(), cluster.pending()), ((3, 30), vec![]));
    }
}

#[test]
fn lower_values_stay_pending_during_a_rolling_flag_change() {
    let mut cluster = SettingsFixture::new(3, FeatureLevel::NEWEST);
    cluster.start_node(1, 1, 3);
    assert_eq!(cluster.settings(), (2, 7));
    assert_eq!(
        cluster.pending(),
        [(PendingChange::ReplicationFactor(1), 1), (pending_retention(3), 1)]
    );
    cluster.start_node(2, 1, 3);
    assert_eq!(
        cluster.pending(),
        [(PendingChange::ReplicationFactor(1), 2), (pending_retention(3), 2)]
    );
    cluster.set_retention_days(3);
    assert_eq!(
        (cluster.settings(), cluster.pending()),
        ((2, 3), vec![(PendingChange::ReplicationFactor(1), 2)])
    );
    cluster.start_node(3, 1, 3);
    assert_eq!(
        (cluster.settings(), cluster.pending()),
        ((2, 3), vec![(PendingChange::ReplicationFactor(1), 3)])
    );
    let accepted = ClusterSettings {
        replication_factor: 1,
        ..cluster.state().settings.clone()
    };
    cluster.run(&ClusterCommand::SetSettings(accepted));
    assert_eq!((cluster.settings(), cluster.pending()), ((1, 3), vec![]));
}

#[test]
fn corrected_typo_is_no_longer_pending() {
    let mut cluster = SettingsFixture::new(3, FeatureLevel::NEWEST);
    for corrected in [Some(7), None] {
        cluster.start_node(1, 2, 3);
        assert_eq!(cluster.pending(), [(pending_retention(3), 1)]);
        cluster.start_node(1, 2, corrected);
        assert_eq!((cluster.settings(), cluster.pending()), ((2, 7), vec![]));
    }
}

#[test]
fn declined_change_does_not_become_pending_again() {
    let mut cluster = SettingsFixture::new(3, FeatureLevel::NEWEST);
    cluster.start_node(1, 2, 3);
    let version = cluster.state().version;
    cluster.set_retention_days(7);
    assert!(cluster.state().version > version, "the decision must reach other nodes");
    assert_eq!((cluster.settings(), cluster.pending()), ((2, 7), vec![]));
    (1..=3).for_each(|node| cluster.start_node(node, 2, 3));
    assert_eq!((cluster.settings(), cluster.pending()), ((2, 7), vec![]));
    cluster.start_node(1, 2, 4);
    assert_eq!(
        cluster.pending(),
        [(pending_retention(4), 1)],
        "a different value needs a new confirmation"
    );
}

/// Once the level is raised, even the command that release 0.2.0 sends cannot lower a setting.
#[test]
fn previous_release_command_lowers_settings_only_at_the_previous_level() {
    for (level, expected) in [(PREVIOUS_LEVEL, (1, 3)), (FeatureLevel::NEWEST, (2, 7))] {
        let mut cluster = SettingsFixture::new(3, level);
        cluster.start_previous_release(1, 1, 3);
        assert_eq!(cluster.settings(), expected, "{level:?}");
    }
}

#[test]
fn restart_does_not_undo_operator_settings() {
    for level in [PREVIOUS_LEVEL, FeatureLevel::NEWEST] {
        let mut cluster = SettingsFixture::new(3, level);
        cluster.set_retention_days(90);
        (1..=3).for_each(|node| cluster.start_previous_release(node, 2, 7));
        assert_eq!(cluster.settings(), (2, 90));
        cluster.start_previous_release(1, 3, 7);
        assert_eq!(cluster.settings(), (3, 90), "only the changed flag takes effect");
        cluster.set_retention_days(60);
        (2..=3).for_each(|node| cluster.start_previous_release(node, 3, 7));
        assert_eq!((cluster.settings(), cluster.pending()), ((3, 60), vec![]));
    }
}

#[test]
fn a_node_that_joins_changes_nothing() {
    for level in [PREVIOUS_LEVEL, FeatureLevel::NEWEST] {
        let mut cluster = SettingsFixture::new(2, level);
        cluster.run(&ClusterCommand::AddMember(member(9)));
        for _ in 0..2 {
            cluster.start_previous_release(9, 1, 365);
            assert_eq!((cluster.settings(), cluster.pending()), ((2, 7), vec![]));
        }
    }
}

#[test]
fn an_upgrade_takes_the_longer_retention_that_the_first_release_ignored() {
    for level in [PREVIOUS_LEVEL, FeatureLevel::NEWEST] {
        let mut cluster = SettingsFixture::upgraded(3, level);
        (1..=3).for_each(|node| cluster.start_previous_release(node, 3, 30));
        assert_eq!(
            cluster.settings(),
            (2, 30),
            "an operator may have set the replication factor"
        );
        let mut cluster = SettingsFixture::upgraded(3, level);
        (1..=3).for_each(|node| cluster.start_previous_release(node, 2, 3));
        assert_eq!(cluster.settings(), (2, 7), "an upgrade deletes nothing");
    }
}

#[test]
fn invalid_flags_are_rejected_and_not_recorded() {
    for level in [PREVIOUS_LEVEL, FeatureLevel::NEWEST] {
        let mut cluster = SettingsFixture::new(1, level);
        let before = cluster.0.clone();
        let flags = ResolvedFlags {
            replication_factor: 0,
            retention_seconds: SECONDS_PER_DAY,
        };
        let command = ClusterCommand::ReportFlags {
            node: NodeId(1),
            flags,
            restarted: true,
        };
        assert_eq!(
            apply(&mut cluster.0, &command),
            Err(crate::CommandRejection::BadSettings(
                "the replication factor must be at least 1".into()
            ))
        );
        assert_eq!(cluster.0, before);
    }
}

#[test]
fn disk_limit_is_confirmed_on_all_nodes_that_request_it() {
    let mut cluster = SettingsFixture::new(3, FeatureLevel::NEWEST);
    let limit = DiskLimit::Percent(90);
    let first_day_kept = Date(20_000);
    let request_limit = |node: u64, limit: DiskLimit| ClusterCommand::SetPendingDiskLimit {
        node: NodeId(node),
        pending: Some(PendingDiskLimit {
            limit,
            first_day_kept,
            is_accepted: false,
        }),
    };
    cluster.run(&request_limit(1, limit));
    cluster.run(&request_limit(2, limit));
    cluster.run(&request_limit(3, DiskLimit::Percent(50)));
    cluster.run(&ClusterCommand::ConfirmDiskLimit(limit));
    let other = PendingChange::DiskLimit {
        limit: DiskLimit::Percent(50),
        first_day_kept,
    };
    assert_eq!(cluster.pending(), [(other, 1)]);
    let is_accepted = |node: u64| {
        cluster.state().members[&NodeId(node)]
            .pending
            .disk_limit
            .unwrap()
            .is_accepted
    };
    assert_eq!([1, 2, 3].map(is_accepted), [true, true, false]);
    cluster.run(&ClusterCommand::SetPendingDiskLimit {
        node: NodeId(1),
        pending: None,
    });
    assert_eq!(cluster.state().members[&NodeId(1)].pending.disk_limit, None);
}

/// Generates starts of arbitrary nodes with arbitrary flags.
fn any_starts() -> impl Strategy<Value = Vec<(u64, Option<u8>, Option<u64>, bool)>> {
    let replication_factor = proptest::option::of(1_u8..5);
    let days = proptest::option::of(1_u64..20);
    proptest::collection::vec((1_u64..4, replication_factor, days, any::<bool>()), 0..30)
}

proptest! {
    #[test]
    fn node_starts_never_delete_data(starts in any_starts(), is_new in any::<bool>()) {
        let mut cluster = match is_new {
            true => SettingsFixture::new(3, FeatureLevel::NEWEST),
            false => SettingsFixture::upgraded(3, FeatureLevel::NEWEST),
        };
        cluster.run(&ClusterCommand::SetToday { day: Date(20_000), is_jump: true });
        for (node, replication_factor, days, is_previous_release) in starts {
            let (before, oldest) = (cluster.settings(), cluster.state().oldest_day);
            match is_previous_release {
                true => cluster.start_previous_release(node, replication_factor.unwrap_or(2), days.unwrap_or(7)),
                false => cluster.start_node(node, replication_factor, days),
            }
            let after = cluster.settings();
            prop_assert!(after.0 >= before.0 && after.1 >= before.1, "{before:?} {after:?}");
            prop_assert!(cluster.state().oldest_day <= oldest);
            if replication_factor.is_none() && days.is_none() && !is_previous_release {
                prop_assert_eq!(after, before);
            }
        }
    }
}
