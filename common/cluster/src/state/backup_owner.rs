//! The id under which a deployment writes to its backup location, and the jobs by which it recognizes its marker there.

use serde::{Deserialize, Serialize};

/// Number of jobs that are kept from before the marker's current one, in case its newest versions are lost.
const PAST_JOBS: usize = 16;
/// Bounds the jobs that never reach the marker. It exceeds the number of nodes that may compete for one write.
const MAX_JOBS: usize = 512;

/// A deployment's identity in its backup location. It is empty until the first write there.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BackupOwner {
    /// The cluster id or the name of the standalone store that this record belongs to. A restore changes those.
    pub store: String,
    /// The id in the records of its backups.
    pub deployment: String,
    /// The deployment that this one was restored or cloned from.
    pub predecessor: Option<String>,
    /// The random tokens of its recent jobs, oldest first.
    pub jobs: Vec<u64>,
    /// The jobs from before the conversion to a cluster. The standalone store may have been a clone.
    pub imported_jobs: Vec<u64>,
}

/// A change to the [`BackupOwner`]. It has no effect if the deployment no longer has the id that it names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BackupOwnerChange {
    /// A node is about to replace the job `current` in the marker.
    AddJob {
        store: String,
        deployment: String,
        job: u64,
        current: Option<u64>,
    },
    /// Another deployment uses the id `from`.
    Rename { store: String, from: String, to: String },
    /// A new cluster continues the backups of the standalone store that it was converted from.
    Inherit(BackupOwner),
}

impl BackupOwner {
    pub fn is_empty(&self) -> bool {
        self.deployment.is_empty()
    }

    /// Returns the identity of `store`. If this record came with a restore, it only names the predecessor.
    pub fn for_store(&self, store: &str) -> Self {
        if self.store == store {
            self.clone()
        } else {
            self.renamed(store, store)
        }
    }

    pub fn knows(&self, job: u64) -> bool {
        self.jobs.contains(&job)
    }

    /// True if no job under this id can have been forgotten yet.
    pub fn knows_all_jobs(&self) -> bool {
        self.jobs.len() <= PAST_JOBS
    }

    fn renamed(&self, store: &str, deployment: &str) -> Self {
        Self {
            store: store.to_owned(),
            deployment: deployment.to_owned(),
            predecessor: (!self.is_empty()).then(|| self.deployment.clone()),
            jobs: Vec::new(),
            imported_jobs: Vec::new(),
        }
    }

    /// Applies a change, and returns true if it had an effect.
    pub(crate) fn apply(&mut self, change: &BackupOwnerChange) -> bool {
        let changed = match change {
            BackupOwnerChange::AddJob {
                store,
                deployment,
                job,
                current,
            } => {
                let owner = self.for_store(store);
                (owner.deployment == *deployment && !owner.knows(*job)).then(|| owner.with_job(*job, *current))
            }
            BackupOwnerChange::Rename { store, from, to } => {
                let owner = self.for_store(store);
                (owner.deployment == *from).then(|| owner.renamed(store, to))
            }
            BackupOwnerChange::Inherit(owner) => self.is_empty().then(|| Self {
                imported_jobs: owner.jobs.clone(),
                ..owner.clone()
            }),
        };
        let Some(changed) = changed else {
            return false;
        };
        *self = changed;
        true
    }

    fn with_job(mut self, job: u64, current: Option<u64>) -> Self {
        let position = self.jobs.iter().position(|known| Some(*known) == current);
        self.jobs.drain(..position.unwrap_or(0).saturating_sub(PAST_JOBS));
        if self.jobs.len() >= MAX_JOBS {
            // The current job and the past ones come before this index.
            self.jobs.remove(PAST_JOBS + 1);
        }
        self.jobs.push(job);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_job(job: u64, current: u64) -> BackupOwnerChange {
        BackupOwnerChange::AddJob {
            store: "a".to_owned(),
            deployment: "a".to_owned(),
            job,
            current: Some(current),
        }
    }

    #[test]
    fn failed_writes_never_displace_the_current_job() {
        let mut owner = BackupOwner::default();
        for job in 1..=100 {
            assert!(owner.apply(&add_job(job, job - 1)));
        }
        assert_eq!(owner.jobs.len(), PAST_JOBS + 2);
        for job in 101..1_000 {
            assert!(owner.apply(&add_job(job, 100)));
        }
        assert!(owner.knows(100) && owner.knows(999));
        assert_eq!(owner.jobs.len(), MAX_JOBS);
    }

    #[test]
    fn the_first_of_several_nodes_chooses_the_new_id() {
        let rename = |to: &str| BackupOwnerChange::Rename {
            store: "a".to_owned(),
            from: "a".to_owned(),
            to: to.to_owned(),
        };
        let mut owner = BackupOwner::default();
        assert!(owner.apply(&rename("b")));
        assert!(!owner.apply(&rename("c")) && !owner.apply(&add_job(1, 0)));
        assert_eq!(owner.for_store("a").deployment, "b");
        assert_eq!(owner.for_store("restored").predecessor.as_deref(), Some("b"));
    }
}
