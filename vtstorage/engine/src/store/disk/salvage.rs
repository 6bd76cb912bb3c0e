//! Makes a checkpoint usable although some of its files are lost. Their data is entered in the corruption record, so
//! the store reports it as missing from its first query on, and a cluster repairs it.
//!
//! This is not crash-safe. It runs in the staging directory of a restore, which starts over after a crash.

use super::corruption_record::{CorruptPart, CorruptionRecord};
use super::directory::{self, DataDirectory, file_error};
use super::partition::Partition;
use super::read_only::ReadOnlyRocks;
use super::{families, keys, manifest_edit};
use common_cluster::Incarnation;
use common_model::date::Date;
use common_model::time::UnixNanos;
use rocksdb::LiveFile;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockHeader;

/// The reason of the parts that are missing from a salvaged store.
const SKIPPED_BY_RESTORE: &str = "corrupt backup: the restore skipped a damaged file";

/// The reason why a checkpoint cannot be used without its lost files.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error("the file {file} cannot be skipped, because it holds {content}")]
    RequiredFile { file: String, content: &'static str },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl SalvageError {
    fn required(file: &str, content: &'static str) -> Self {
        let file = file.to_owned();
        Self::RequiredFile { file, content }
    }
}

/// Salvages the checkpoint of a Raft store, which can do without none of its data. `lost` are file names. Blocks.
///
/// # Errors
/// Fails if a lost file held data, or the disk fails.
pub fn salvage_metadata(meta: &Path, lost: &BTreeSet<String>) -> Result<(), SalvageError> {
    for name in lost {
        if !replace_derived_file(meta, name)? {
            return Err(SalvageError::required(name, "the cluster metadata"));
        }
    }
    Ok(())
}

/// Salvages the checkpoint of a span store. `lost` are the names of files that exist, but with wrong content.
/// `incarnation` is the one under which the store's cluster knows it. Blocks.
///
/// # Errors
/// Fails if the loss of a file could not be reported as missing spans, or the disk fails.
pub fn salvage_store(
    data: &Path,
    lost: &BTreeSet<String>,
    incarnation: Option<Incarnation>,
) -> Result<(), SalvageError> {
    let record_path = data.join(DataDirectory::CORRUPTION_FILE);
    // If this file is among the lost ones, the result says that any span may be missing.
    let mut record = CorruptionRecord::read(&record_path)?;
    let mut tables = BTreeSet::new();
    for name in lost {
        let path = data.join(name);
        if name.ends_with(".sst") {
            tables.insert(name.as_str());
        } else if name.ends_with(".log") {
            remove_file(&path)?;
            record_wal_loss(&mut record);
        } else if name == "format" {
            directory::write_current_format(data)?;
        } else if name == "incarnation" {
            match incarnation {
                Some(id) => directory::write(&path, &format!("{id}\n"))?,
                None => remove_file(&path)?,
            }
        } else if name != DataDirectory::CORRUPTION_FILE && !replace_derived_file(data, name)? {
            return Err(SalvageError::required(name, "the list of the store's files"));
        }
    }
    if !tables.is_empty() {
        salvage_tables(data, &tables, &mut record)?;
    }
    // This also syncs the directory.
    Ok(record.write(&record_path)?)
}

/// Handles the files of RocksDB that hold no data. Returns false for any other file.
fn replace_derived_file(database: &Path, name: &str) -> Result<bool, StorageError> {
    if name == "CURRENT" {
        let manifest = find_manifest(database)?;
        let manifest = manifest.file_name().unwrap_or_default().to_string_lossy();
        directory::write(&database.join(name), &format!("{manifest}\n"))?;
    } else if name.starts_with("OPTIONS-") {
        remove_file(&database.join(name))?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn salvage_tables(data: &Path, names: &BTreeSet<&str>, record: &mut CorruptionRecord) -> Result<(), SalvageError> {
    let damaged = ReadOnlyRocks::open_damaged(data)?;
    let tables = select_unusable_tables(damaged.db.live_files().map_err(StorageError::from)?, names);
    // Without a hint, its recipient would count as in sync although it lacks spans.
    let may_have_hints = damaged.has_entries(families::HINT_INDEX).unwrap_or(true);
    drop(damaged);
    for table in &tables {
        let content = match table.column_family_name.as_str() {
            families::META => "the store's settings and erasure requests",
            // Without the tombstones of the index, delivered hints would be listed again.
            families::HINT_INDEX => "the list of writes that other nodes have missed",
            families::HINTS if may_have_hints => "writes that other nodes have missed",
            _ => continue,
        };
        return Err(SalvageError::required(file_name(table), content));
    }
    remove_tables(data, &tables)?;
    Ok(record_lost_tables(&ReadOnlyRocks::open(data)?, &tables, record)?)
}

/// Returns the lost tables, and all tables of each partition that has lost a part of its index. With the rest of that
/// index, deleted blocks and superseded rows would reappear, and lookups and erasures would miss traces.
fn select_unusable_tables(mut tables: Vec<LiveFile>, lost: &BTreeSet<&str>) -> Vec<LiveFile> {
    let day_of = |table: &LiveFile| Partition::day_of_family(&table.column_family_name);
    let lost_days: BTreeSet<Date> = tables
        .iter()
        .filter(|table| lost.contains(file_name(table)) && !Partition::is_chunks(&table.column_family_name))
        .filter_map(day_of)
        .collect();
    tables.retain(|table| lost.contains(file_name(table)) || day_of(table).is_some_and(|day| lost_days.contains(&day)));
    tables
}

fn remove_tables(data: &Path, tables: &[LiveFile]) -> Result<(), StorageError> {
    let path = find_manifest(data)?;
    let mut manifest = fs::read(&path).map_err(|error| file_error(&path, &error))?;
    manifest_edit::remove_tables(&mut manifest, tables)?;
    let written = fs::write(&path, manifest).and_then(|()| File::open(&path)?.sync_all());
    written.map_err(|error| file_error(&path, &error))?;
    tables
        .iter()
        .try_for_each(|table| remove_file(&data.join(file_name(table))))
}

fn record_lost_tables(
    rocks: &ReadOnlyRocks,
    tables: &[LiveFile],
    record: &mut CorruptionRecord,
) -> Result<(), StorageError> {
    let flushed = keys::sequence(rocks.flushed_sequence()?).to_vec();
    let mut days = BTreeSet::new();
    for table in tables {
        let family = table.column_family_name.as_str();
        tracing::warn!(
            file = file_name(table),
            family,
            "removed an unusable file from the store"
        );
        let is_unflushed = family == families::WAL && table.end_key.as_ref().is_none_or(|last| *last > flushed);
        if is_unflushed || family == families::QUARANTINE {
            record_wal_loss(record);
        }
        if let Some(day) = Partition::day_of_family(family) {
            days.insert(day);
            // Other files may now hold chunks of incomplete or deleted blocks, which an erasure cannot reach.
            record.days.insert(day);
            if !Partition::is_chunks(family) {
                record.mark_index_deleted(day, SKIPPED_BY_RESTORE);
            }
        }
    }
    days.into_iter()
        .try_for_each(|day| record_incomplete_blocks(rocks, day, record))
}

/// Records the blocks of a partition that lack chunks.
fn record_incomplete_blocks(
    rocks: &ReadOnlyRocks,
    day: Date,
    record: &mut CorruptionRecord,
) -> Result<(), StorageError> {
    let partition = Partition::new(day);
    let scanned = rocks.scan(&partition.index, &[keys::HEADER], |key, value| {
        let id = keys::parse_header_key(key).ok_or_else(|| StorageError::corrupt("header", "key"))?;
        let (expected_bytes, header) = keys::parse_header_value(value)?;
        let mut bytes = 0_u64;
        let read = rocks.scan(&partition.chunks, &keys::chunk_range(id).0, |_, chunk| {
            bytes += chunk.len() as u64;
            Ok(())
        });
        if read.as_ref().is_err_and(|error| !error.is_corruption()) {
            return read;
        }
        if bytes < u64::from(expected_bytes) {
            let header = BlockHeader::from_bytes(header)?;
            let part = CorruptPart {
                block: Some(id.0),
                epoch: Some(header.epoch.placement_epoch().0),
                starts: Some((header.min_start, header.max_start)),
                ..CorruptPart::index(day, &SKIPPED_BY_RESTORE)
            };
            record.add(part);
        }
        Ok(())
    });
    match scanned {
        // The index was already corrupt when the checkpoint was made.
        Err(error) if error.is_corruption() => {
            record.add(CorruptPart::index(day, &error));
        }
        scanned => scanned?,
    }
    Ok(())
}

/// The arrival times of the lost records were lost with them.
fn record_wal_loss(record: &mut CorruptionRecord) {
    record.lost = Some((0, UnixNanos::now().0));
}

fn file_name(table: &LiveFile) -> &str {
    table.name.trim_start_matches('/')
}

/// A checkpoint has exactly one MANIFEST.
fn find_manifest(database: &Path) -> Result<PathBuf, StorageError> {
    let entries = fs::read_dir(database).map_err(|error| file_error(database, &error))?;
    let manifest = entries
        .flatten()
        .find(|entry| entry.file_name().to_string_lossy().starts_with("MANIFEST-"));
    manifest
        .map(|entry| entry.path())
        .ok_or_else(|| StorageError::corrupt("checkpoint", "no MANIFEST"))
}

fn remove_file(path: &Path) -> Result<(), StorageError> {
    fs::remove_file(path).map_err(|error| file_error(path, &error))
}
