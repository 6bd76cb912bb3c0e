//! Opening the store: the directory, RocksDB and its log, then what recovery finds in them.

use crate::engine::error::StorageError;
use crate::engine::store::control::damages::Damages;
use crate::engine::store::disk::chunks::ChunkStore;
use crate::engine::store::disk::directory::{Directory, io_failed};
use crate::engine::store::disk::families::READ_AT_START;
use crate::engine::store::disk::log_open::LogFound;
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::log::marks::{LogMarks, lacks_since};
use crate::engine::store::policy::cache_budget::CacheBudget;
use crate::engine::store::recovery;
use crate::engine::store::setup::config::StorageConfig;
use crate::engine::store::setup::environment::Environment;
use crate::witness::Witness;
use common::config::ByteSize;
use common::process::available_memory;
use common::query::scalar::format_rfc3339;
use std::sync::Arc;

/// Opens the directory and recovers what was acknowledged. No thread runs yet.
pub(super) fn open(config: &StorageConfig, environment: &Environment) -> Result<Arc<StoreInner>, StorageError> {
    loop {
        let directory = Directory::open(&config.storage_data_path)?;
        let reserve = directory.reserve.clone();
        match open_directory(directory, config.clone(), environment.clone()) {
            // Queries are to be answered also where nothing more can be stored.
            Err(StorageError::Full(_)) if reserve.give_back() => {}
            opened => return opened,
        }
    }
}

fn open_directory(
    directory: Directory,
    config: StorageConfig,
    environment: Environment,
) -> Result<Arc<StoreInner>, StorageError> {
    let damages = Arc::new(Damages::open(directory.data.join(Directory::DAMAGE))?);
    let caches = CacheBudget::new(&config, available_memory());
    tracing::info!(
        pages = %ByteSize::new(caches.pages),
        headers = %ByteSize::new(caches.headers),
        chunks = %ByteSize::new(caches.chunks),
        blocks = %ByteSize::new(caches.blocks),
        "memory limits of the storage caches"
    );
    let opened = open_log(directory, &config, caches, &environment, &damages).map_err(hopeless)?;
    let rocks = Arc::new(opened.rocks);
    let chunks = Arc::new(ChunkStore::new(rocks.clone(), caches));
    let found = recovery::load(&rocks, &chunks, &damages, &config, &environment, opened.log).map_err(hopeless)?;
    let inner = StoreInner::new(config, environment, rocks, opened.marks, chunks, damages, found);
    inner.recover_epoch_groups();
    let is_damaged = inner.replay().map_err(hopeless)?;
    let may_lack_spans = opened.is_lacking || is_damaged;
    inner.counters.log_losses.add(u64::from(may_lack_spans));
    inner.recall_erasures()?;
    inner.recall_editions()?;
    inner.recall_day()?;
    inner.recall_limits()?;
    inner.recall_bucket()?;
    inner.recall_retention()?;
    inner.recall_bin()?;
    if is_damaged {
        inner.renew_log()?;
    }
    inner.recall_events()?;
    if inner.damages.is_suspect() {
        // They were left alone until they were read.
        READ_AT_START
            .iter()
            .for_each(|name| inner.rocks.set_compactions(name, true));
    }
    inner.check_disk()?;
    inner.merges.plan_all(&inner.heads);
    inner.publish();
    Ok(Arc::new(inner))
}

/// RocksDB, and what became of its log.
struct Opened {
    rocks: Rocks,
    log: LogFound,
    marks: LogMarks,
    /// Whether the log may lack something of what was acknowledged
    is_lacking: bool,
}

/// Opens RocksDB, and notes what its log lacks.
fn open_log(
    directory: Directory,
    config: &StorageConfig,
    sizes: CacheBudget,
    environment: &Environment,
    damages: &Damages,
) -> Result<Opened, StorageError> {
    let witness = directory.data.join(Directory::WITNESS);
    let (witness, testimony) = Witness::open(&witness).map_err(|e| io_failed(&witness, &e))?;
    let cache_bytes = usize::try_from(sizes.blocks).unwrap_or(usize::MAX);
    let witnessed = testimony.as_ref().map(|testimony| testimony.mark);
    // RocksDB stops where it compacts a file that it cannot read.
    let spares = |day: Option<u32>| day.map_or_else(|| damages.is_suspect(), |day| damages.spares(day));
    let (rocks, log) = Rocks::open(directory, cache_bytes, spares, witnessed)?;
    let since = lacks_since(log, rocks.last_mark()?, testimony.as_ref(), &environment.boot);
    if let Some(since) = since {
        // A lost commit takes along spans that came some time before it.
        let since = match log {
            LogFound::Whole => since,
            LogFound::Damaged { .. } => since.saturating_sub(config.storage_flush_interval.as_duration()),
        };
        let text = format_rfc3339(since.0.cast_signed());
        tracing::error!(
            since = text,
            "acknowledged spans received after this time may be missing from the WAL"
        );
        // Written down before the witness forgets it.
        damages.add_lost(since, (environment.now)())?;
    }
    Ok(Opened {
        marks: LogMarks::begin(&rocks, (witness, witnessed), config.storage_wal_sync, environment)?,
        rocks,
        log,
        is_lacking: since.is_some(),
    })
}

/// Damage without which the directory cannot be opened: it is not a matter of single blocks.
fn hopeless(why: StorageError) -> StorageError {
    match why.is_lasting_damage() {
        true => StorageError::Directory(format!(
            "damaged and cannot be opened: {why}. If other nodes have replicas, empty the directory and restart: the \
             node copies its data from them. Otherwise restore a backup. See docs/operate/disaster-recovery.md"
        )),
        false => why,
    }
}
