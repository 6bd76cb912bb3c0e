//! The request and response types of the HTTP API, shared by the servers and `vtctl`. Their doc comments are the
//! descriptions in `/openapi.json`.
//!
//! Field names are part of the released interface. Where a name is not the standard term, its comment gives that term.

pub mod admin;
pub mod archive;
pub mod backups;
pub mod cluster_status;
pub mod erasure;
pub mod federation;
pub mod matched_values;
pub mod membership;
pub mod queries;
pub mod retention_rules;
pub mod settings;
pub mod snapshots;
pub mod standalone_status;
pub mod tenants;
pub mod tiering;
pub mod usage;
pub mod verification;
