//! A duty that one process beside the storage nodes has at a time: writing numbers of spans elsewhere. The storage nodes remember who
//! has it and how far it came.

use serde::{Deserialize, Serialize};

/// Who has the duty, and what is done.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Duty {
    /// Names a process; 0 for none
    pub holder: u64,
    /// Counts the changes. Where it stays the same for long, the holder is taken for dead: no clock of a storage node counts
    pub beat: u64,
    /// All before this time is done, in milliseconds since 1970; 0 where nothing is
    pub until: u64,
}
