//! The names of objects: `OWNER/DATE/GENERATION-RANDOM.KIND`. No name is used twice, so a writer that comes late harms nothing.

use super::error::BucketError;
use common::date::Date;
use std::hash::{BuildHasher as _, RandomState};

pub(super) const SPANS: &str = "spans";
pub(super) const MANIFEST: &str = "manifest";
/// The record of the runs of a day
pub(super) const DAY: &str = "day";

/// Who writes a day.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Writer {
    /// Whose the objects are, and the name of their folder: only the owner deletes them
    pub owner: String,
    /// Grows with each attempt to write the day or to write it anew
    pub generation: u64,
}

impl Writer {
    pub(super) fn new_name(&self, day: u32, kind: &str) -> Result<String, BucketError> {
        Ok(format!(
            "{}/{}-{:016x}.{kind}",
            folder(&self.owner, day)?,
            self.generation,
            random()
        ))
    }
}

pub(super) fn random() -> u64 {
    RandomState::new().hash_one(std::time::SystemTime::now())
}

/// The owner in the name of an object.
pub(super) fn owner_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |(owner, _)| owner)
}

/// The folder of an owner's day.
pub(super) fn folder(owner: &str, day: u32) -> Result<String, BucketError> {
    Ok(format!("{}/{}", checked(owner)?, Date(day)))
}

/// An owner's name, if it is that of one folder.
pub(super) fn checked(owner: &str) -> Result<&str, BucketError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    match !owner.is_empty() && owner.chars().all(is_plain) {
        true => Ok(owner),
        false => Err(BucketError::Config(format!(
            "a folder name in the bucket may contain only letters, digits, - and _, got {owner:?}"
        ))),
    }
}

/// Generation and kind of an object. `None` for what somebody else has put there, which is never deleted.
pub(super) fn parse(name: &str) -> Option<(u64, &str)> {
    let (generation, rest) = name.rsplit('/').next()?.split_once('-')?;
    let (random, kind) = rest.split_once('.')?;
    let is_random = random.len() == 16 && random.bytes().all(|digit| digit.is_ascii_hexdigit());
    (is_random && [SPANS, MANIFEST, DAY].contains(&kind)).then_some((generation.parse().ok()?, kind))
}
