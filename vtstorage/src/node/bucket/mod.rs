//! A node's part in keeping old days in a bucket. What lies there is agreed on ([`common::cluster::BucketDays`]); how it is written and
//! read is the matter of [`crate::bucket`]. A store that is alone does all of it, and agrees with itself.
//!
//! | File | What it does |
//! |---|---|
//! | `read` | Answers queries from the disk and the bucket together |
//! | `closing`, `reopen` | Makes partitions read-only when they are due, and writable again on request |
//! | `copy` | Writes this node's part of a day, and compares |
//! | `lead`, `rewrite` | The leader's duties: the next day, letting go, retention, erasing |
//! | `thin` | The leader thins days that have moved whole |
//! | `home`, `marker`, `lease` | Whether the flags name the right bucket, and who owns a folder in it |
//! | `adopt`, `merge`, `take_over` | After a restore: reading the predecessor's folder, and taking it over |
//! | `sweep`, `stock` | Deletes what no day needs; has indexes and figures follow the days |
//! | `report`, `repair` | What operators are told, and their way out when objects are lost |
//! | `ledger`, `config` | Where changes are agreed on; flags |
//!
//! All that writes or deletes runs in one loop, a step after the other. Each goes by the state as it is then: what a stop or a failure
//! has left undone is found again.

mod adopt;
mod closing;
mod config;
mod copy;
mod home;
mod lead;
mod lease;
mod ledger;
mod marker;
mod merge;
mod read;
mod reopen;
mod repair;
mod report;
mod rewrite;
mod stock;
mod sweep;
mod take_over;
#[cfg(test)]
mod tests;
mod thin;

pub use config::OldDaysConfig;

use super::NodeKeeper;
use super::closing_gate::ClosingGate;
use super::epochs::Epochs;
use crate::bucket::{Bucket, BucketError, Run};
use crate::cluster::ClusterNode;
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use axum::extract::rejection::JsonRejection;
use common::cluster::{BucketChange, BucketDays, BucketHome, Keeping, MovedRun, Predecessor, SlotSet};
use common::contract::WriteError;
use common::date::Date;
use config::Policy;
use lease::LeaseHolder;
use ledger::{Agreed, Ledger};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Between two looks at what there is to do.
const LOOK: Duration = Duration::from_millis(200);
/// After a round in which something failed, at most; each pause is twice as long as the one before.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// In the data directory, and in no snapshot.
const INDEXES: &str = "bucket-index";

/// Why a step was not done.
#[derive(Debug, thiserror::Error)]
enum Trouble {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    NotAgreed(#[from] WriteError),
    #[error(
        "--bucket.url={url} lacks the marker object {marker} that was written to {written_to}: correct the flag, or \
         copy the whole bucket. If only the marker is lost, run `vtctl bucket repair`; if the bucket is permanently \
         lost, run `vtctl bucket discard all`"
    )]
    NoMarker {
        url: String,
        marker: String,
        written_to: String,
    },
    #[error(
        "another process has just changed {name} in the bucket. If this persists, the server mishandles conditional writes: set \
         AWS_CONDITIONAL_PUT=disabled"
    )]
    MarkerChanged { name: String },
    #[error("the leader does not own a folder in the bucket yet")]
    NotOwner,
    #[error(
        "writes and deletions in the bucket are suspended after a forced recovery, because the excluded storage nodes \
         may still use it. Bring them back, replace them, or run `vtctl remove NODE` for each"
    )]
    LeftBehind,
    #[error("this node has no --bucket.url")]
    NoFlag,
    #[error(transparent)]
    BadRequest(#[from] JsonRejection),
    #[error("expected a date such as 2026-03-14, or `all`, got {0:?}")]
    NotADay(String),
    #[error("partition {0} is not in the bucket")]
    NotInBucket(Date),
    /// An admin request would do harm.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Other(String),
}

impl Trouble {
    fn no_marker(bucket: &Bucket, home: &BucketHome) -> Self {
        Self::NoMarker {
            url: bucket.url().to_owned(),
            marker: marker::Marker::name(&home.folder),
            written_to: home.url.clone(),
        }
    }

    /// Whether an object is missing or damaged, as opposed to a bucket that does not answer.
    fn is_loss(&self) -> bool {
        matches!(self, Self::Bucket(why) if why.is_loss())
    }
}

/// The bucket as the flags name it. It is opened before the store is, so that wrong flags end the program at once.
pub struct NamedBucket {
    bucket: Option<Bucket>,
    policy: Policy,
    directory: Box<Path>,
}

impl NamedBucket {
    /// `directory` is the node's `--storageDataPath`. It sends no request: a node starts while its bucket is down.
    ///
    /// # Errors
    /// When the flags or the credentials are of no use.
    pub fn open(config: &OldDaysConfig, directory: &Path) -> io::Result<Self> {
        let bucket = Bucket::open(&config.bucket, &directory.join(INDEXES)).map_err(io::Error::other)?;
        Ok(Self {
            policy: config.policy(bucket.is_some()).map_err(io::Error::other)?,
            bucket,
            directory: directory.into(),
        })
    }
}

/// See the module.
pub struct NodeBucket {
    engine: Arc<Engine>,
    bucket: Option<Bucket>,
    policy: Policy,
    ledger: Ledger,
    lease: LeaseHolder,
    /// Where the indexes of the bucket are kept
    indexes: PathBuf,
    /// Ends the pause after a failed round: an admin request may have removed the cause
    wake: Notify,
    /// Why the bucket could not be used when it was last looked at
    unusable: Mutex<Option<String>>,
    /// What has failed in the last round
    failure: Mutex<Option<String>>,
    /// Why a day that is due is not thinned, while this node leads
    thinning_failure: Mutex<Option<String>>,
}

/// What the loop remembers between its rounds. All of it can be found again.
#[derive(Default)]
struct Memory {
    closing: ClosingGate,
    lead: lead::Leading,
    stock: stock::Stocked,
    swept: sweep::Swept,
}

impl NodeBucket {
    /// Of a store that is alone. Somebody has to run [`Self::follow`].
    ///
    /// # Errors
    /// When the name by which the bucket knows this store cannot be kept on its disk.
    pub fn alone(named: NamedBucket, engine: Arc<Engine>, keeper: Arc<NodeKeeper>) -> io::Result<Arc<Self>> {
        let store = home::name_of_store(&named.directory, named.bucket.is_some())?;
        let ledger = Ledger::alone(engine.clone(), keeper, store);
        Ok(Self::new(named, engine, ledger))
    }

    /// To be made before the store is told of the cluster's days.
    pub(super) fn in_cluster(
        named: NamedBucket,
        engine: Arc<Engine>,
        keeper: Arc<NodeKeeper>,
        cluster: (Arc<ClusterNode>, Epochs),
    ) -> io::Result<Arc<Self>> {
        let store = home::name_of_store(&named.directory, false)?;
        let ledger = Ledger::alone(engine.clone(), keeper, store).joining(cluster);
        Ok(Self::new(named, engine, ledger))
    }

    fn new(named: NamedBucket, engine: Arc<Engine>, ledger: Ledger) -> Arc<Self> {
        engine.bucket_findings(|found| found.is_unnamed = named.bucket.is_none());
        Arc::new(Self {
            engine,
            lease: LeaseHolder::new(&named.directory, named.policy.lease_period),
            indexes: named.directory.join(INDEXES),
            wake: Notify::new(),
            bucket: named.bucket,
            policy: named.policy,
            ledger,
            unusable: Mutex::default(),
            failure: Mutex::default(),
            thinning_failure: Mutex::default(),
        })
    }

    /// Runs for as long as it is awaited.
    pub async fn follow(self: Arc<Self>) {
        // Apart: a day may take long to write, and a bucket long to fail.
        tokio::join!(self.work(), self.probe(), self.publish(), self.recheck_failed_reads());
    }

    async fn work(&self) {
        let (mut memory, mut pause) = (Memory::default(), LOOK);
        loop {
            let failure = self.round(&mut memory).await.err().map(|why| why.to_string());
            pause = match &failure {
                None => LOOK,
                Some(why) => {
                    tracing::warn!(%why, "a tiered storage operation failed; retrying");
                    (pause * 2).min(LONGEST_PAUSE)
                }
            };
            *self.failure.lock() = failure;
            let _is_woken = timeout(pause, self.wake.notified()).await;
        }
    }

    /// A step that fails holds up no other one.
    async fn round(&self, memory: &mut Memory) -> Result<(), Trouble> {
        self.ledger.hand_over().await?;
        let forgotten = self.forget_expired_days().await;
        let Some(bucket) = &self.bucket else {
            return forgotten.and(self.do_without_bucket().await);
        };
        let stocked = self.take_stock(bucket, &mut memory.stock).await;
        // Also before the next move begins: only a sweep records the day that has just moved, and a restored store reads by that.
        // If it fails, the second one below says why.
        let _recorded = self.sweep_if_due(bucket, &mut memory.swept).await;
        // Boxed: its futures are nested too deeply for the compiler otherwise.
        let led = Box::pin(self.lead(bucket, memory)).await;
        let closed = self.close_if_due(bucket, &mut memory.closing).await;
        let copied = self.take_part(bucket, &mut memory.swept).await;
        let swept = self.sweep_if_due(bucket, &mut memory.swept).await;
        led.and(closed).and(copied).and(swept).and(stocked).and(forgotten)
    }

    /// It needs neither the bucket nor the lease, so that days expire while the bucket is lost. Only the lease holder deletes them.
    async fn forget_expired_days(&self) -> Result<(), Trouble> {
        if !self.ledger.leads() || self.engine.bucket_days().days.is_empty() {
            return Ok(());
        }
        let now = self.ledger.current().await?;
        if now.days.days.range(..now.facts.first_day).next().is_none() {
            return Ok(());
        }
        tracing::info!(before = %Date(now.facts.first_day), "partitions in the bucket are past their retention");
        self.ledger.change(BucketChange::Forget).await
    }

    /// A store that has had a bucket needs none once its last day there is gone.
    async fn do_without_bucket(&self) -> Result<(), Trouble> {
        let days = self.engine.bucket_days();
        // They have names of services and operations, which an erasure must reach.
        if days.generation > 0 && days.days.is_empty() && self.indexes.exists() {
            let removed = tokio::fs::remove_dir_all(&self.indexes).await;
            removed.map_err(|error| StorageError::Directory(format!("{}: {error}", self.indexes.display())))?;
        }
        if days.home.is_none() {
            return Ok(());
        }
        let Some(now) = self.ledger.agreed().await? else {
            return Ok(());
        };
        if self.ledger.leads() && now.days.job.is_some() {
            return self.give_up(now.days.generation, None).await;
        }
        if now.days.days.is_empty() && now.days.is_free_of(now.facts.erasure) {
            self.engine.bucket_findings(|found| found.erased = now.facts.erasure);
        }
        Ok(())
    }
}

impl Agreed {
    /// How many past days are kept, by any tenant and with the trash.
    fn days_kept(&self) -> u32 {
        self.facts.today.saturating_sub(self.facts.first_day)
    }

    /// True of this store's own folder, and of its predecessors'.
    fn knows_folder(&self, folder: &str) -> bool {
        self.may_change_folder(folder) || self.days.predecessors.contains_key(folder)
    }

    fn may_change_folder(&self, folder: &str) -> bool {
        self.days.home.as_ref().is_some_and(|home| home.folder == folder)
            || self.days.predecessors.get(folder).is_some_and(Predecessor::is_writable)
    }

    /// Whether days may have something of an erasure.
    fn must_erase(&self) -> bool {
        !self.days.days.is_empty() && self.erasures.in_force().any(|of| of.number > self.days.erased)
    }
}

fn run_of(day: u32, moved: &MovedRun) -> Run {
    Run {
        day,
        manifest: moved.manifest.clone(),
        checksum: moved.checksum,
        spans: moved.spans,
        bytes: moved.bytes,
    }
}

fn moved_run(run: Run, slots: SlotSet) -> MovedRun {
    MovedRun {
        slots,
        manifest: run.manifest,
        checksum: run.checksum,
        spans: run.spans,
        bytes: run.bytes,
    }
}

/// The runs of some days that have any of these slots; all of them without. Of both editions, where there are two.
fn runs_within(days: &BucketDays, wanted: impl Fn(u32) -> bool, slots: Option<&SlotSet>) -> Vec<Run> {
    let days = days.days.iter().filter(|(day, _)| wanted(**day));
    let all = days.flat_map(|(day, moved)| moved.all_runs().map(|run| (*day, run)));
    with_slots(all, slots)
}

/// The same of one edition of each day: the one that `keeping` shows, and without that the fullest.
fn runs_seen(
    days: &BucketDays,
    keeping: Option<&Keeping>,
    wanted: impl Fn(u32) -> bool,
    slots: Option<&SlotSet>,
) -> Vec<Run> {
    let record = |day: &u32| keeping.and_then(|keeping| keeping.days.get(day));
    let days = days.days.iter().filter(|(day, _)| wanted(**day));
    let all = days.flat_map(|(day, moved)| moved.shown(record(day)).iter().map(|run| (*day, run)));
    with_slots(all, slots)
}

fn with_slots<'r>(runs: impl Iterator<Item = (u32, &'r MovedRun)>, slots: Option<&SlotSet>) -> Vec<Run> {
    let runs = runs.filter(|(_, run)| slots.is_none_or(|slots| !run.slots.intersection(slots).is_empty()));
    runs.map(|(day, run)| run_of(day, run)).collect()
}
