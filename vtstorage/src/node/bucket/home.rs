//! Which folder of which bucket is this store's. Beside the folder lies a note that names the store's last job. Where there is none, the
//! flags name another bucket; where it names a job that the store does not know, a copy of the store writes there, or the disks were put
//! back. In both cases nothing is written there, and above all nothing deleted.

use super::ledger::Agreed;
use super::{NodeBucket, Trouble};
use crate::bucket::{Bucket, Writer};
use common::cluster::{BucketChange, BucketDays, BucketHome};
use common::date::Date;
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// In the data directory, and in no snapshot: what is restored is another store.
const NAME_FILE: &str = "bucket-owner";
/// Between two looks at the bucket while it is known to work, and otherwise.
const PROBES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(2));

/// Names a job.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) generation: u64,
    pub(super) token: u64,
}

impl Note {
    fn of(days: &BucketDays) -> Self {
        let (generation, token) = (days.generation, days.token);
        Self { generation, token }
    }

    /// Whether the store with these days can have written it.
    fn is_known_to(self, days: &BucketDays) -> bool {
        self.generation < days.generation || (self.generation, self.token) == (days.generation, days.token)
    }
}

/// This store's folder, as it was just found in the bucket.
pub(super) struct AtHome {
    pub(super) now: Agreed,
    pub(super) folder: String,
    /// The generation in its note
    pub(super) noted: u64,
}

impl AtHome {
    pub(super) fn writer(&self, generation: u64) -> Writer {
        let owner = self.folder.clone();
        Writer { owner, generation }
    }

    /// Of the job that is begun next.
    pub(super) fn next_job(&self) -> Note {
        let (generation, token) = (self.now.days.generation + 1, random());
        Note { generation, token }
    }
}

fn random() -> u64 {
    RandomState::new().hash_one(std::time::SystemTime::now())
}

/// The name of a store that is alone; empty where it has none and `is_needed` is false.
pub(super) fn name_of_store(directory: &Path, is_needed: bool) -> io::Result<String> {
    let path = directory.join(NAME_FILE);
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let known = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read.map_err(named)?,
    };
    if !known.is_empty() || !is_needed {
        return Ok(known);
    }
    let name = format!("{:016x}", random());
    let mut file = std::fs::File::create(&path).map_err(named)?;
    let written = file.write_all(name.as_bytes()).and_then(|()| file.sync_all());
    written.map(|()| name).map_err(named)
}

async fn read_note(bucket: &Bucket, folder: &str) -> Result<Option<Note>, Trouble> {
    let Some(bytes) = bucket.note(&format!("{folder}.json")).await? else {
        return Ok(None);
    };
    let unreadable = |error| Trouble::Other(format!("{folder}.json in the bucket cannot be read: {error}"));
    serde_json::from_slice(&bytes).map(Some).map_err(unreadable)
}

pub(super) async fn write_note(bucket: &Bucket, folder: &str, note: Note) -> Result<(), Trouble> {
    let note = serde_json::json!(note).to_string();
    Ok(bucket.put_note(&format!("{folder}.json"), note.into()).await?)
}

fn other_bucket(bucket: &Bucket, home: &BucketHome) -> Trouble {
    Trouble::Other(format!(
        "--bucket.url={} does not have the folder {} as it was written to {}: correct the flag, or copy all of the bucket",
        bucket.url(),
        home.folder,
        home.url
    ))
}

impl NodeBucket {
    /// The newest state, and the note of its folder as it was before: so the note is ahead only if somebody else has written it.
    async fn look_home(&self, bucket: &Bucket) -> Result<(Agreed, Option<Note>), Trouble> {
        let home = self.ledger.agreed().await?.and_then(|now| now.days.home.clone());
        let noted = match &home {
            Some(home) => read_note(bucket, &home.folder).await?,
            None => None,
        };
        let now = self.ledger.newest().await?;
        match now.days.home == home {
            true => Ok((now, noted)),
            false => Err(Trouble::Other("the folder in the bucket has just changed".to_owned())),
        }
    }

    /// To be called before anything is written or deleted.
    pub(super) async fn at_home(&self, bucket: &Bucket) -> Result<AtHome, Trouble> {
        let (now, noted) = self.look_home(bucket).await?;
        let not_own = || Trouble::Other("the leader has yet to find a folder in the bucket".to_owned());
        let home = now.days.home.clone().ok_or_else(not_own)?;
        let noted = noted.filter(|_| home.url == bucket.url());
        let noted = noted.ok_or_else(|| other_bucket(bucket, &home))?;
        if home.store != now.store || !noted.is_known_to(&now.days) {
            return Err(not_own());
        }
        let (folder, noted) = (home.folder, noted.generation);
        Ok(AtHome { now, folder, noted })
    }

    /// The leader sees to it that there is a folder, and that its note is true. Gives the state after that.
    pub(super) async fn find_home(&self, bucket: &Bucket) -> Result<Agreed, Trouble> {
        let (now, noted) = self.look_home(bucket).await?;
        let (generation, url) = (now.days.generation, bucket.url().to_owned());
        match (&now.days.home, noted) {
            (Some(home), Some(noted)) if home.store == now.store && noted.is_known_to(&now.days) => {
                let is_behind = noted.generation < generation;
                if home.url != url && is_behind {
                    return Err(other_bucket(bucket, home));
                } else if home.url != url {
                    tracing::info!(from = home.url, to = url, "the bucket has another address");
                    let moved = BucketHome { url, ..home.clone() };
                    self.ledger.change(BucketChange::Home(moved)).await?;
                } else if is_behind {
                    write_note(bucket, &home.folder, Note::of(&now.days)).await?;
                }
            }
            (Some(home), None) if !now.days.days.is_empty() => return Err(other_bucket(bucket, home)),
            _ => self.make_home(bucket, &now).await?,
        }
        Ok(self.ledger.agreed().await?.unwrap_or(now))
    }

    async fn make_home(&self, bucket: &Bucket, now: &Agreed) -> Result<(), Trouble> {
        let folder = format!("{}-{:016x}", Date(now.facts.today), random());
        // First: a bucket that takes nothing is no home.
        write_note(bucket, &folder, Note::of(&now.days)).await?;
        let home = BucketHome {
            url: bucket.url().to_owned(),
            folder: folder.clone(),
            store: now.store.clone(),
        };
        self.ledger.change(BucketChange::Home(home)).await?;
        tracing::info!(url = bucket.url(), folder, "old days go to this folder of the bucket");
        if let Some(former) = now.days.home.as_ref().filter(|_| !now.days.days.is_empty()) {
            tracing::warn!(
                folder = former.folder,
                "this store is a copy of another one, or of its earlier self: it reads the days that it knows in that one's folder, and \
                 deletes nothing there. --bucket.adopt adds the others"
            );
        }
        Ok(())
    }

    /// Looks at the bucket also while there is nothing to do, so that a fault is known before a day is due.
    pub(super) async fn probe(&self) {
        loop {
            let days = self.engine.bucket_days();
            let unusable = self.look_at(&days).await.err();
            let is_well = unusable.is_none() && days.home.is_some();
            let pause = if is_well { PROBES.0 } else { PROBES.1 };
            *self.unusable.lock() = unusable.map(|why| why.to_string());
            sleep(pause).await;
        }
    }

    pub(super) async fn look_at(&self, days: &BucketDays) -> Result<(), Trouble> {
        let (Some(bucket), Some(home)) = (&self.bucket, &days.home) else {
            return Ok(());
        };
        match read_note(bucket, &home.folder).await? {
            Some(_) => Ok(()),
            None => Err(other_bucket(bucket, home)),
        }
    }
}
