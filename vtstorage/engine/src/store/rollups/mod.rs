//! Keeps the rollup files in `data/rollups`, and their headers in memory. `leaf::aggregate::rollup` builds and reads
//! them, and decides which are still valid.
//!
//! Rollups are plain files because they are derived data: snapshots leave them out, and deleting one needs no
//! compaction. Their contents are never synced. A file that fails its checksums is deleted and rebuilt.

mod replacements;
mod sampling;
mod seen_days;
mod tree;

pub(crate) use seen_days::SeenDays;
pub(crate) use tree::{RollupForest, RollupNode, RollupTree, RollupTreeKey};

use super::disk::directory::file_error;
use super::memory::view::PartitionMap;
use super::setup::rollup_config::RollupConfig;
use common_base::memory::{MemoryBudget, MemoryConsumer};
use common_model::date::Date;
use common_model::ids::TenantId;
use parking_lot::Mutex;
use replacements::BlockReplacement;
use sampling::RollupSampling;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Instant;
use tree::RollupTreeCache;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation};
use vtstorage_format::rollup::{
    BlockKey, RollupContents, RollupHeader, RollupKind, RollupScope, Section, SectionReader, TRAILER_BYTES,
    has_current_format, header_section,
};

const DIRECTORY: &str = "rollups";
/// Holds [`RollupIndex::checked_before`] as a decimal number.
const CHECKED_FILE: &str = "checked";

/// Approximate memory of the levels, slots and settings of a rollup.
const HEAP_BYTES_PER_ROLLUP: usize = 512;

/// A rollup file.
#[derive(Debug)]
pub(crate) struct Rollup {
    pub(crate) scope: RollupScope,
    pub(crate) contents: Option<RollupContents>,
    /// The name of the file. Numbers are not reused while the process runs.
    pub(crate) number: u64,
    header_offset: u64,
    pub(crate) bytes: u64,
}

impl Rollup {
    /// Returns all blocks that the rollup has data from.
    fn sources(&self) -> impl Iterator<Item = BlockKey> {
        let partners = self
            .scope
            .context
            .iter()
            .flat_map(|context| context.partners.keys().iter());
        self.scope.blocks.keys().iter().chain(partners)
    }

    fn has_calls_of(&self, tenants: &[TenantId]) -> bool {
        self.scope.kind == RollupKind::Calls && tenants.contains(&self.scope.tenant)
    }

    fn partition(&self) -> (TenantId, Date) {
        (self.scope.tenant, self.scope.starts.start.day())
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + HEAP_BYTES_PER_ROLLUP + self.scope.blocks.keys().heap_bytes()
    }
}

/// A snapshot of the existing rollups. Some may be outdated.
#[derive(Clone, Debug, Default)]
pub(crate) struct RollupIndex {
    /// No list is empty. A list is replaced only if it changes.
    pub(crate) by_partition: BTreeMap<(TenantId, Date), Arc<Vec<Arc<Rollup>>>>,
    /// No local block with a lower id has late spans of the traces in these rollups.
    pub(crate) checked_before: BlockId,
    seen_days: Arc<BTreeMap<TenantId, SeenDays>>,
    /// When slots were last dropped from a block.
    pub(crate) last_discard: Option<Instant>,
    /// The most recent block replacements, oldest first.
    replacements: VecDeque<Arc<BlockReplacement>>,
}

impl RollupIndex {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Rollup>> {
        self.by_partition.values().flat_map(|rollups| rollups.iter())
    }

    fn in_days(&self, tenant: TenantId, first: Date, last: Date) -> impl Iterator<Item = &Arc<Rollup>> {
        let partitions = self.by_partition.range((tenant, first)..=(tenant, last));
        partitions.flat_map(|(_, rollups)| rollups.iter())
    }

    fn of_tenant(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Rollup>> {
        self.in_days(tenant, Date::MIN, Date::MAX)
    }

    /// Returns the rollups that a newer one has replaced.
    fn displaced(&self) -> Vec<Arc<Rollup>> {
        let mut found = Vec::new();
        for rollups in self.by_partition.values() {
            for (position, old) in rollups.iter().enumerate() {
                let mut newer = rollups.iter().skip(position + 1);
                if newer.any(|new| is_displaced(&old.scope, &new.scope)) {
                    found.push(old.clone());
                }
            }
        }
        found
    }

    /// Adds a rollup, in place of an earlier version of it.
    fn insert(&mut self, rollup: Arc<Rollup>) {
        let rollups = Arc::make_mut(self.by_partition.entry(rollup.partition()).or_default());
        match rollups.binary_search_by_key(&rollup.number, |known| known.number) {
            Ok(position) => rollups[position] = rollup,
            Err(position) => rollups.insert(position, rollup),
        }
    }

    fn remove(&mut self, rollup: &Rollup) {
        if let Some(rollups) = self.by_partition.get_mut(&rollup.partition()) {
            Arc::make_mut(rollups).retain(|known| known.number != rollup.number);
            if rollups.is_empty() {
                self.by_partition.remove(&rollup.partition());
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.all().map(|rollup| rollup.memory_bytes()).sum()
    }
}

/// Taken before a build reads its blocks. An erasure invalidates it, so that the erased data cannot be stored again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BuildTicket(u64);

#[derive(Debug, Default)]
struct WriterState {
    next_number: u64,
    ticket: BuildTicket,
}

/// The rollups of one node.
#[derive(Debug)]
pub(crate) struct RollupStore {
    directory: PathBuf,
    pub(crate) config: RollupConfig,
    pub(crate) sampling: RollupSampling,
    pub(crate) trees: RollupTreeCache,
    /// The memory for the headers. See [`Self::first_affordable_day`].
    memory_limit: u64,
    /// Held while files are written or deleted. Acquired after the commit lock of the blocks, and before `index`.
    writer: Mutex<WriterState>,
    index: Mutex<Arc<RollupIndex>>,
    /// The epoch that new spans are written under. Until it is known, all epochs count as ended.
    pub(super) current_epoch: AtomicU32,
    /// The last generation of the cluster's readers for which no rollups are left to build.
    pub(super) prepared_readers: AtomicU64,
}

impl RollupStore {
    /// Loads the headers, and deletes the files that cannot be used. `next_block` is the id of the store's next block.
    pub(crate) fn open(
        data: &Path,
        config: RollupConfig,
        memory: MemoryBudget,
        next_block: BlockId,
    ) -> Result<Self, StorageError> {
        let directory = data.join(DIRECTORY);
        let checked = fs::read_to_string(directory.join(CHECKED_FILE));
        let checked_before = BlockId(checked.ok().and_then(|text| text.parse().ok()).unwrap_or_default());
        // After a power failure, the ids of lost blocks are used again. Such blocks must not count as checked.
        let is_rolled_back = checked_before > next_block;
        let is_usable = |scope: &RollupScope| {
            let first_unseen = scope.context.as_ref().map(|context| context.first_unseen_block);
            !config.rollups_disable && scope.dimensions == config.rollups_dimensions && first_unseen <= Some(next_block)
        };
        let mut index = RollupIndex::default();
        let mut writer = WriterState::default();
        // An erasure would not find a file that is not in the index, so the listing must be complete.
        let entries = match fs::read_dir(&directory).and_then(Iterator::collect) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| file_error(&directory, &error))?,
        };
        for entry in entries {
            let path = entry.path();
            if entry.file_name() == CHECKED_FILE && !is_rolled_back {
                index.checked_before = checked_before;
            } else if entry.file_name() == seen_days::FILE && !config.rollups_disable {
                index.seen_days = seen_days::load(&path).into();
            } else if let Some(rollup) = load(&path).filter(|rollup| is_usable(&rollup.scope)) {
                writer.next_number = writer.next_number.max(rollup.number.saturating_add(1));
                index.insert(rollup.into());
            } else {
                remove_file(&path)?;
            }
        }
        // A crash in `publish` leaves them behind. Nothing corrects them for late spans while their successors hide them.
        for rollup in index.displaced() {
            remove_file(&directory.join(rollup.number.to_string()))?;
            index.remove(&rollup);
        }
        let newest = index.all().max_by_key(|rollup| rollup.number);
        let sampling = newest.map(|rollup| rollup.scope.sampling.clone()).unwrap_or_default();
        let memory_limit = memory.share(MemoryConsumer::Metadata).bytes() / 8;
        Ok(Self {
            trees: RollupTreeCache::new(memory_limit / 3),
            memory_limit,
            directory,
            config,
            sampling: RollupSampling::new(sampling),
            writer: Mutex::new(writer),
            index: Mutex::new(index.into()),
            current_epoch: AtomicU32::new(u32::MAX),
            prepared_readers: AtomicU64::default(),
        })
    }

    pub(crate) fn index(&self) -> Arc<RollupIndex> {
        self.index.lock().clone()
    }

    /// Returns the numbers of a tenant's rollups of one kind.
    pub(crate) fn numbers(&self, tenant: TenantId, kind: RollupKind) -> BTreeSet<u64> {
        let index = self.index();
        let all = index.of_tenant(tenant);
        let of_kind = all.filter(|rollup| rollup.scope.kind == kind);
        of_kind.map(|rollup| rollup.number).collect()
    }

    /// Returns the day from which on the headers fill their memory, or [`Date::MIN`] if they do not. Earlier partitions
    /// get no rollups. A day's own rollups do not count against it, so none is built only to be deleted.
    pub(crate) fn first_affordable_day(&self) -> Date {
        let mut by_day: BTreeMap<Date, u64> = BTreeMap::new();
        for rollup in self.index().all() {
            *by_day.entry(rollup.scope.starts.start.day()).or_default() += rollup.memory_bytes() as u64;
        }
        let mut total = 0;
        for (day, bytes) in by_day.into_iter().rev() {
            total += bytes;
            if total > self.memory_limit {
                return day;
            }
        }
        Date::MIN
    }

    /// Returns the total size of the files.
    pub(crate) fn bytes(&self) -> u64 {
        self.index().all().map(|rollup| rollup.bytes).sum()
    }

    fn path(&self, rollup: &Rollup) -> PathBuf {
        self.directory.join(rollup.number.to_string())
    }

    pub(crate) fn open_file(&self, rollup: &Rollup) -> Result<RollupFile, StorageError> {
        RollupFile::open(self.path(rollup))
    }

    pub(crate) fn build_ticket(&self) -> BuildTicket {
        self.writer.lock().ticket
    }

    /// Keeps running builds from storing their results.
    pub(crate) fn cancel_builds(&self) {
        self.writer.lock().ticket.0 += 1;
    }

    /// Stores a rollup in place of those that it [displaces](is_displaced). Does nothing if there was an erasure since
    /// `ticket` was taken.
    pub(crate) fn publish(&self, ticket: BuildTicket, header: RollupHeader, file: &[u8]) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        if writer.ticket != ticket {
            return Ok(());
        }
        let trailer = file.split_last_chunk::<TRAILER_BYTES>();
        let section = trailer.and_then(|(sections, trailer)| header_section(*trailer, sections.len() as u64));
        let section = section.ok_or_else(|| StorageError::corrupt("rollup", "no trailer"))?;
        let rollup = Rollup {
            scope: header.scope,
            contents: header.contents,
            number: writer.next_number,
            header_offset: section.offset,
            bytes: file.len() as u64,
        };
        writer.next_number += 1;
        let path = self.path(&rollup);
        if let Err(error) = fs::create_dir_all(&self.directory).and_then(|()| fs::write(&path, file)) {
            // An erasure would not find a file that is not in the index.
            remove_file(&path)?;
            return Err(file_error(&path, &error));
        }
        let rollup = Arc::new(self.catch_up(rollup));
        let (tenant, day) = rollup.partition();
        let mut displaced: Vec<_> = self.index().in_days(tenant, day, day).cloned().collect();
        displaced.retain(|old| is_displaced(&old.scope, &rollup.scope));
        self.update_index(|index| index.insert(rollup));
        self.delete(&writer, &displaced)
    }

    /// Deletes the rollups with these numbers.
    pub(crate) fn remove(&self, numbers: &BTreeSet<u64>) -> Result<(), StorageError> {
        self.remove_locked(&self.writer.lock(), |rollup| numbers.contains(&rollup.number))
    }

    /// Durably deletes every rollup with data from a block that no longer exists, including one that is being built.
    fn purge(&self, exists: impl Fn(BlockKey) -> bool) -> Result<(), StorageError> {
        self.cancel_builds();
        self.remove_locked(&self.writer.lock(), |rollup| !rollup.sources().all(&exists))
    }

    /// Like [`Self::purge`], for the local blocks that are in none of these partitions.
    pub(crate) fn purge_local(&self, partitions: &PartitionMap) -> Result<(), StorageError> {
        self.purge(|(day, location)| match location {
            BlockLocation::Local(id) => partitions.get(&day).is_some_and(|view| view.block(id).is_some()),
            BlockLocation::Cold { .. } => true,
        })
    }

    /// Like [`Self::purge`], for the blocks in object storage that are in none of these runs.
    pub(crate) fn purge_cold(&self, run_keys: &BTreeSet<u64>) -> Result<(), StorageError> {
        self.purge(|(_, location)| match location {
            BlockLocation::Local(_) => true,
            BlockLocation::Cold { run, .. } => run_keys.contains(&run),
        })
    }

    /// Durably deletes the rollups of calls of some tenants, including one that is being built.
    pub(crate) fn remove_calls_of(&self, tenants: &[TenantId]) -> Result<(), StorageError> {
        self.cancel_builds();
        self.remove_locked(&self.writer.lock(), |rollup| rollup.has_calls_of(tenants))
    }

    fn remove_locked(&self, writer: &WriterState, is_obsolete: impl Fn(&Rollup) -> bool) -> Result<(), StorageError> {
        let obsolete: Vec<_> = self
            .index()
            .all()
            .filter(|rollup| is_obsolete(rollup))
            .cloned()
            .collect();
        self.delete(writer, &obsolete)
    }

    fn delete(&self, _: &WriterState, rollups: &[Arc<Rollup>]) -> Result<(), StorageError> {
        if rollups.is_empty() {
            return Ok(());
        }
        // The files go first, so that a failed deletion is tried again.
        for rollup in rollups {
            remove_file(&self.path(rollup))?;
        }
        // A power failure must not bring back erased data, or a rollup that a checked block has made outdated.
        let synced = File::open(&self.directory).and_then(|directory| directory.sync_all());
        ignore_not_found(synced).map_err(|error| file_error(&self.directory, &error))?;
        self.update_index(|index| rollups.iter().for_each(|rollup| index.remove(rollup)));
        for (tenant, day) in BTreeSet::from_iter(rollups.iter().map(|rollup| rollup.partition())) {
            self.trees.remove(tenant, day);
        }
        Ok(())
    }

    /// Advances [`RollupIndex::checked_before`]. The rollups that these blocks have made outdated must be deleted first.
    pub(crate) fn set_checked_before(&self, block: BlockId) -> Result<(), StorageError> {
        let _writer = self.writer.lock();
        if block <= self.index().checked_before {
            return Ok(());
        }
        self.update_index(|index| index.checked_before = block);
        // A torn write leaves a smaller number, and blocks are then only checked again. Without the directory, there
        // are no rollups.
        let path = self.directory.join(CHECKED_FILE);
        ignore_not_found(fs::write(&path, block.0.to_string())).map_err(|error| file_error(&path, &error))
    }

    fn update_index(&self, update: impl FnOnce(&mut RollupIndex)) {
        update(Arc::make_mut(&mut self.index.lock()));
    }
}

/// True if `old` has blocks of `new`, and is either of the same tier, or of a higher one and lacks some of them. A
/// query could not pass a time range from such a rollup down to `new`.
fn is_displaced(old: &RollupScope, new: &RollupScope) -> bool {
    if old.kind != new.kind || old.slots != new.slots || old.tier < new.tier {
        return false;
    }
    let shared = old.blocks.keys().count_shared(new.blocks.keys());
    shared > 0 && (old.tier == new.tier || shared < new.blocks.keys().len())
}

/// Reads the header of a file. Returns `None` if it is not a complete rollup in the current format.
fn load(path: &Path) -> Option<Rollup> {
    let number = path.file_name()?.to_str()?.parse().ok()?;
    let file = RollupFile::open(path.to_owned()).ok()?;
    let bytes = file.file.metadata().ok()?.len();
    let trailer_offset = bytes.checked_sub(TRAILER_BYTES as u64)?;
    let mut trailer = [0; TRAILER_BYTES];
    file.file.read_exact_at(&mut trailer, trailer_offset).ok()?;
    let section = header_section(trailer, trailer_offset)?;
    let RollupHeader { scope, contents } = file.read(section).ok()?;
    has_current_format(trailer, scope.kind).then_some(Rollup {
        scope,
        contents,
        number,
        header_offset: section.offset,
        bytes,
    })
}

/// Distinguishes a missing or truncated file from an error that may pass, such as too many open files.
fn read_error(path: &Path, error: &io::Error) -> StorageError {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => StorageError::corrupt("rollup", error.to_string()),
        _ => file_error(path, error),
    }
}

fn remove_file(path: &Path) -> Result<(), StorageError> {
    ignore_not_found(fs::remove_file(path)).map_err(|error| file_error(path, &error))
}

fn ignore_not_found(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| match error.kind() {
        ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

/// An open rollup file. It stays readable if it is deleted.
pub(crate) struct RollupFile {
    path: PathBuf,
    file: File,
}

impl RollupFile {
    fn open(path: PathBuf) -> Result<Self, StorageError> {
        let file = File::open(&path).map_err(|error| read_error(&path, &error))?;
        Ok(Self { path, file })
    }
}

impl SectionReader for RollupFile {
    fn read<T: Serialize + DeserializeOwned>(&self, section: Section<T>) -> Result<T, StorageError> {
        let mut bytes = vec![0; section.length as usize];
        let read = self.file.read_exact_at(&mut bytes, section.offset);
        read.map_err(|error| read_error(&self.path, &error))?;
        section.decode(&bytes)
    }
}
