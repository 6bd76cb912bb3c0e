//! Removes table files from the MANIFEST of a closed RocksDB, as `ldb unsafe_remove_sst_file` does. RocksDB does not open
//! while a listed file is unreadable, and its C API cannot remove a given file.
//!
//! A MANIFEST is a log of edits, each a sequence of tagged fields. The log consists of blocks, and these of fragments
//! with a header: checksum, length and type. Every release of RocksDB must read this format.

use rocksdb::LiveFile;
use vtstorage_disk::error::StorageError;

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// The type of a fragment that holds a whole edit.
const FULL_FRAGMENT: u8 = 1;

const TAG_DELETED_FILE: u64 = 6;
const TAG_FAMILY_ID: u64 = 200;
const TAG_ADDED_FAMILY: u64 = 201;

/// Appends one edit for each file to the content of a MANIFEST.
pub(super) fn remove_tables(manifest: &mut Vec<u8>, tables: &[LiveFile]) -> Result<(), StorageError> {
    let edits = concatenate_edits(manifest);
    for table in tables {
        let edit = encode_removal(&edits, table)
            .ok_or_else(|| StorageError::corrupt("MANIFEST", format!("cannot remove {}", table.name)))?;
        append_edit(manifest, &edit);
    }
    Ok(())
}

fn concatenate_edits(manifest: &[u8]) -> Vec<u8> {
    let mut edits = Vec::new();
    for mut block in manifest.chunks(BLOCK_BYTES) {
        while let Some((header, rest)) = block.split_first_chunk::<HEADER_BYTES>() {
            let length = usize::from(u16::from_le_bytes([header[4], header[5]]));
            let (fragment, rest) = rest.split_at(length.min(rest.len()));
            edits.extend_from_slice(fragment);
            block = rest;
        }
    }
    edits
}

fn encode_removal(edits: &[u8], table: &LiveFile) -> Option<Vec<u8>> {
    let number = table.name.trim_start_matches('/').strip_suffix(".sst")?.parse().ok()?;
    let level = u64::try_from(table.level).ok()?;
    let mut edit = encode_varints(&[TAG_DELETED_FILE, level, number, TAG_FAMILY_ID]);
    edit.extend_from_slice(find_family_id(edits, &table.column_family_name)?);
    Some(edit)
}

/// Returns the encoded id of a column family, which precedes its name in the last edit that has added it.
fn find_family_id<'e>(edits: &'e [u8], name: &str) -> Option<&'e [u8]> {
    let mut added = encode_varints(&[TAG_ADDED_FAMILY, name.len() as u64]);
    added.extend_from_slice(name.as_bytes());
    let end = edits.windows(added.len()).rposition(|bytes| bytes == added)?;
    // Only the last byte of a varint is below 0x80.
    let start = edits[..end.checked_sub(1)?].iter().rposition(|byte| *byte < 0x80)? + 1;
    let is_id = edits[..start].ends_with(&encode_varints(&[TAG_FAMILY_ID]));
    is_id.then_some(&edits[start..end])
}

fn append_edit(manifest: &mut Vec<u8>, edit: &[u8]) {
    let block_end = manifest.len().next_multiple_of(BLOCK_BYTES);
    if manifest.len() + HEADER_BYTES + edit.len() > block_end {
        // Readers skip zeros at the end of a block.
        manifest.resize(block_end, 0);
    }
    let typed = [&[FULL_FRAGMENT][..], edit].concat();
    manifest.extend(masked_crc32c(&typed).to_le_bytes());
    manifest.extend((edit.len() as u16).to_le_bytes());
    manifest.extend(typed);
}

fn encode_varints(numbers: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for number in numbers {
        prost::encoding::encode_varint(*number, &mut bytes);
    }
    bytes
}

fn masked_crc32c(bytes: &[u8]) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    const MASK_DELTA: u32 = 0xa282_ead8;
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (POLYNOMIAL * (crc & 1));
        }
    }
    (!crc).rotate_right(15).wrapping_add(MASK_DELTA)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_family_has_its_last_id_in_any_block() {
        let mut manifest = vec![0; BLOCK_BYTES - 20];
        for id in [7, TAG_FAMILY_ID, 70_000] {
            let mut edit = encode_varints(&[TAG_FAMILY_ID, id, TAG_ADDED_FAMILY, 3]);
            edit.extend_from_slice(b"wal");
            append_edit(&mut manifest, &edit);
            let edits = concatenate_edits(&manifest);
            assert_eq!(find_family_id(&edits, "wal").unwrap(), encode_varints(&[id]));
            assert_eq!(find_family_id(&edits, "seen"), None);
        }
    }
}
