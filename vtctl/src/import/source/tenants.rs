//! Decides which tenants of a backend are imported, and into which tenants of vt. The two differ only if the user has
//! named both: the first in `--sourceHeader`, and the second in `--tenant`.

use super::victoria_traces::VictoriaTracesSource;
use crate::import::{Destination, ImportCommandError};
use crate::tenant::{self, TenantRef};
use common_model::ids::TenantId;
use std::ops::Range;

/// One tenant to import.
pub(super) struct TenantPair {
    /// `None` if the backend is not known to have tenants.
    pub(super) source: Option<TenantRef>,
    /// `None` for the user's default tenant.
    pub(super) target: Option<TenantId>,
}

impl TenantPair {
    pub(super) fn source_id(&self) -> Option<TenantId> {
        match self.source {
            Some(TenantRef::Id(id)) => Some(id),
            _ => None,
        }
    }

    /// Names the tenant of a backend in messages and in the checkpoint.
    pub(super) fn describe_source(&self, backend: &str) -> String {
        match &self.source {
            Some(TenantRef::Id(id)) => format!("tenant {id} of {backend}"),
            Some(TenantRef::Name(name)) => format!("tenant {name:?} of {backend}"),
            None => backend.to_owned(),
        }
    }
}

/// Returns all tenants, unless the user has named one. A name in a header does not count, because VictoriaTraces
/// ignores it.
pub(super) async fn of_victoria_traces(
    source: &VictoriaTracesSource,
    destination: &Destination<'_>,
    window: &Range<u64>,
) -> Result<Vec<TenantPair>, ImportCommandError> {
    let named = match source.0.named_tenant() {
        Some(TenantRef::Id(id)) => Some(*id),
        _ => destination.tenant,
    };
    let tenants = match named {
        Some(id) => [id].into(),
        None => source.list_tenants(window).await?,
    };
    let pair = |id: TenantId| TenantPair {
        source: Some(TenantRef::Id(id)),
        target: Some(destination.tenant.unwrap_or(id)),
    };
    Ok(tenants.into_iter().map(pair).collect())
}

/// Returns the one tenant of a backend whose API lists none. `named` is the tenant in `--sourceHeader`.
pub(super) async fn of_unlisted(
    named: Option<&TenantRef>,
    destination: &Destination<'_>,
) -> Result<TenantPair, ImportCommandError> {
    let target = match (destination.tenant, named) {
        (Some(id), _) | (None, Some(&TenantRef::Id(id))) => Some(id),
        (None, Some(TenantRef::Name(name))) => Some(find_same_name(name, destination).await?),
        (None, None) => None,
    };
    // Jaeger and Tempo ignore an ID, but VictoriaTraces and vt, which also serve their APIs, do not.
    let source = named.cloned().or(destination.tenant.map(TenantRef::Id));
    Ok(TenantPair { source, target })
}

async fn find_same_name(name: &str, destination: &Destination<'_>) -> Result<TenantId, ImportCommandError> {
    let unknown = |reason: String| ImportCommandError::UnknownTenantName {
        name: name.to_owned(),
        reason,
    };
    if name.contains('|') {
        return Err(unknown("it lists several tenants".to_owned()));
    }
    let found = tenant::resolve_name(destination.client, destination.addrs, name).await;
    found.map_err(|error| unknown(error.to_string()))
}
