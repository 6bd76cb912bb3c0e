//! Keeps single traces beyond retention. The archive is a second, ordinary deployment with a long retention. This
//! deployment copies traces into it and opens them by id, and never deletes anything there.
//!
//! | File | Purpose |
//! |---|---|
//! | `deployment`, `import` | Read from the archive, and write to it |
//! | `lookup` | Adds the archive to the plans that open a trace |
//! | `archiver` | Copies a trace, and verifies the copy |
//! | `members` | Checks which other members have archived their spans of a trace |
//! | `caller`, `handlers` | Access control and the HTTP API |

mod archiver;
mod caller;
mod deployment;
mod handlers;
mod import;
mod lookup;
mod members;

pub(crate) use archiver::Archiver;
pub(crate) use caller::ArchiveCaller;
pub(crate) use deployment::Archive;
pub(crate) use handlers::{ArchiveOpenApi, router};

use crate::api_error::{PlainTextFormat, QueryApiError};

pub(crate) type ArchiveApiError = QueryApiError<PlainTextFormat>;
