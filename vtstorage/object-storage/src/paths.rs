//! Object names: `OWNER/DATE/GENERATION-RANDOM.KIND`. No name is used twice, so a delayed writer cannot overwrite
//! anything.

use super::error::BucketError;
use common_model::date::Date;

pub(super) const SPANS_KIND: &str = "spans";
pub(super) const MANIFEST_KIND: &str = "manifest";
/// The record that lists the runs of a partition.
pub(super) const PARTITION_RECORD_KIND: &str = "day";

/// The owner and generation under which the objects of a partition are written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriterIdentity {
    /// The owner of the objects, which is also the name of their folder. Only the owner deletes them.
    pub owner: String,
    /// Increases with each attempt to write or rewrite the partition.
    pub generation: u64,
}

impl WriterIdentity {
    pub(super) fn new_name(&self, day: Date, kind: &str) -> Result<String, BucketError> {
        Ok(format!(
            "{}/{}-{:016x}.{kind}",
            folder(&self.owner, day)?,
            self.generation,
            rand::random::<u64>()
        ))
    }
}

/// Extracts the owner from an object name.
pub(super) fn parse_owner(name: &str) -> &str {
    name.split_once('/').map_or(name, |(owner, _)| owner)
}

/// Returns the folder of an owner's partition.
pub(super) fn folder(owner: &str, day: Date) -> Result<String, BucketError> {
    Ok(format!("{}/{day}", validate_owner(owner)?))
}

/// Returns the owner's name if it is valid as a single folder name.
pub(super) fn validate_owner(owner: &str) -> Result<&str, BucketError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !owner.is_empty() && owner.chars().all(is_plain) {
        Ok(owner)
    } else {
        Err(BucketError::Config(format!(
            "a folder name in the bucket may contain only letters, digits, - and _, got {owner:?}"
        )))
    }
}

/// Parses the generation and kind from an object name. Returns `None` for objects that vt did not write, which are
/// never deleted.
pub(super) fn parse(name: &str) -> Option<(u64, &str)> {
    let (generation, rest) = name.rsplit('/').next()?.split_once('-')?;
    let (random, kind) = rest.split_once('.')?;
    let is_random = random.len() == 16 && random.bytes().all(|digit| digit.is_ascii_hexdigit());
    (is_random && [SPANS_KIND, MANIFEST_KIND, PARTITION_RECORD_KIND].contains(&kind))
        .then_some((generation.parse().ok()?, kind))
}
