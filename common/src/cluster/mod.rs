//! What the nodes of a cluster agree on and say to each other: slots and epochs, the replicated state, and the calls
//! that a storage node answers. Plain data and contracts: no consensus library, no sockets, no clocks.
//!
//! | Room | What |
//! |---|---|
//! | `state` | What all nodes have, and the commands by which alone it changes. Begin here |
//! | `apply` | What each command does |
//! | `place` | Which nodes shall own which slots |
//! | `plan` | Who is read, what is moved, and which copies are missing |
//! | `calls` | What nodes ask of each other |

mod apply;
mod calls;
mod ids;
mod lease;
mod place;
mod plan;
mod slots;
mod state;
#[cfg(test)]
mod testing;

pub use apply::apply;
pub use apply::bucket::BucketFacts;
pub use apply::keeping::KeepFacts;
pub use apply::reopen::ReopenError;
pub use calls::digest::SlotDigest;
pub use calls::eraser::{Eraser, ErasureProgress, ErasureReport, ErasureStep};
pub use calls::figures::{BinFigures, StoreFigures};
pub use calls::keeper::{DayEditions, EditionSize, KeepReport, Keeper};
pub use calls::peer::{HintCount, NodeStock, PeerNode, Pull, PullPart, Pulled, Pulls};
pub use calls::{
    ClusterView, Extent, ExtentRange, NodeAnswers, NodePart, NodeQuery, Notice, ReplicaWrite, RequestPart, StorageNode,
};
pub use ids::{ClusterId, Incarnation, NodeId, Slot};
pub use lease::{READ_LEASE, READ_LEASE_OVER};
pub use place::ring::Ring;
pub use place::{Room, foreign_on_all, must_drop_days, next_crowded, place};
pub use plan::copies::{Copies, Progress, Report, Reports, copies, to_restore};
pub use plan::drain::may_drain;
pub use plan::hint_fate::{HintFate, HintFates};
pub use plan::moves::{MoveLimits, Moves, Release, plan_moves};
pub use plan::reads::{ReadPlan, plan_reads, plan_whole_reads};
pub use plan::refetch::plan_refetch;
pub use plan::repair::plan_repair;
pub use slots::SlotSet;
pub use state::bin::{Bin, BinTime, Lot, Stay};
pub use state::bucket::{
    BucketChange, BucketDays, BucketHome, BucketJob, BucketReport, BucketTask, Copied, DayOrigin, MovedDay, MovedRun,
    MovedSize, Moving, ThinnedRuns,
};
pub use state::command::Command;
pub use state::duty::Duty;
pub use state::erasure::{Erasure, ErasureChange, ErasureId, ErasureOrder, ErasureStage, Erasures};
pub use state::event::{Applied, Event};
pub use state::flagged::Flagged;
pub use state::keep_rules::{KeepRule, KeepRules, RuleTenants};
pub use state::keeping::{
    Closing, KeepChange, KeepOrder, Keeping, Made, Making, Reopening, Tally, ThinStage, ThinnedDay,
};
pub use state::level::Level;
pub use state::lifecycle::{EffectiveSetting, LifecycleBlocker, LifecycleFlags, TieringSchedule};
pub use state::member::{Mark, Member, MemberState, NewMember};
pub use state::members_key::{AgreedKey, MembersKey};
pub use state::part::Part;
pub use state::predecessor::{
    Adoption, MergedPartition, Ownership, PartitionVersion, Predecessor, RecoveryChange, Sampling,
};
pub use state::refused::Refused;
pub use state::settings::{GivenFlags, Settings, SettingsOfFlags, TakenFromFlags};
pub use state::tenants::{
    AtLimit, DayStock, DayStocks, GeneralDays, ListedTenants, QuotaVerdict, TenantChange, TenantDays, TenantPolicy,
};
pub use state::transfer::{Move, Transfer, Transfers};
pub use state::waiting::{Asked, AskedLimit, DiskLimit, Waiting};
pub use state::{ClusterState, Owners, Placement, PlacementEntry};
