//! The persisted per-tenant retention periods and quotas of a standalone store. In a cluster, they are part of the
//! cluster state instead.

use crate::engine::error::StorageError;
use common::cluster::TenantOverrides;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct TenantsRecord<T> {
    format: u32,
    tenants: T,
}

pub(crate) fn to_json(tenants: &TenantOverrides) -> String {
    let format = FORMAT;
    serde_json::json!(TenantsRecord { format, tenants }).to_string()
}

/// Parses the output of [`to_json`].
///
/// # Errors
/// If a later release wrote the record. Continuing without it would delete the data of tenants with a longer retention.
pub(crate) fn from_bytes(bytes: &[u8]) -> Result<TenantOverrides, StorageError> {
    let record = serde_json::from_slice::<TenantsRecord<TenantOverrides>>(bytes).ok();
    let record = record.filter(|record| record.format == FORMAT).ok_or_else(|| {
        StorageError::Directory(
            "the per-tenant retention settings were written by a newer release: run that release".to_owned(),
        )
    })?;
    Ok(record.tenants)
}
