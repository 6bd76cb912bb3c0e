//! The retentions and quotas of tenants in a store that is alone, as they are written down beside the data. The nodes of a cluster
//! agree on theirs instead.

use crate::engine::error::StorageError;
use common::cluster::ListedTenants;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct TenantsRecord<T> {
    format: u32,
    tenants: T,
}

pub(crate) fn to_text(tenants: &ListedTenants) -> String {
    let format = FORMAT;
    serde_json::json!(TenantsRecord { format, tenants }).to_string()
}

/// Reads [`to_text`].
///
/// # Errors
/// Where it is of a later release. To go on without it would delete what tenants keep for longer than others.
pub(crate) fn from_bytes(bytes: &[u8]) -> Result<ListedTenants, StorageError> {
    let record = serde_json::from_slice::<TenantsRecord<ListedTenants>>(bytes).ok();
    let record = record.filter(|record| record.format == FORMAT).ok_or_else(|| {
        StorageError::Directory(
            "the per-tenant retention settings were written by a newer release: run that release".to_owned(),
        )
    })?;
    Ok(record.tenants)
}
