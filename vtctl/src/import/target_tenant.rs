//! Chooses the tenant that receives exported files, so that an import never merges tenants silently.

use super::ImportCommandError;
use super::session::print;
use crate::export::PARQUET_TENANT_KEY;
use common_model::date::Date;
use common_model::ids::TenantId;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

/// Returns the tenant to import into, or `None` for the user's default tenant.
///
/// # Errors
/// Fails if the files are from several tenants, and none is `requested`.
pub(super) fn choose<'a>(
    paths: impl Iterator<Item = &'a Path>,
    requested: Option<TenantId>,
) -> Result<Option<TenantId>, ImportCommandError> {
    let exported_tenant = |path: &Path| tenant_in_metadata(path).or_else(|| tenant_in_name(path));
    let tenants: BTreeSet<TenantId> = paths.map(|path| exported_tenant(path).unwrap_or_default()).collect();
    let names = tenants.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match requested {
        Some(requested) => {
            if tenants.len() > 1 {
                print(&format!(
                    "warning: --tenant merges the files of the tenants {names} into {requested}"
                ));
            }
            Ok(Some(requested))
        }
        None if tenants.len() > 1 => Err(ImportCommandError::SeveralTenants(names)),
        None => {
            let exported = tenants.first().copied().filter(|tenant| *tenant != TenantId::default());
            if let Some(tenant) = exported {
                print(&format!(
                    "Importing into tenant {tenant}, from which the files were exported."
                ));
            }
            Ok(exported)
        }
    }
}

/// Returns the tenant that a Parquet export records. A damaged file is reported when it is imported.
fn tenant_in_metadata(path: &Path) -> Option<TenantId> {
    let reader = SerializedFileReader::new(File::open(path).ok()?).ok()?;
    let entries = reader.metadata().file_metadata().key_value_metadata()?;
    let entry = entries.iter().find(|entry| entry.key == PARQUET_TENANT_KEY)?;
    entry.value.as_deref()?.parse().ok()
}

/// Returns the tenant in a name such as `spans-5-0-2026-12-20.jsonl`, which may have gained a prefix or suffix.
fn tenant_in_name(path: &Path) -> Option<TenantId> {
    let (_, rest) = path.file_name()?.to_str()?.rsplit_once("spans-")?;
    let (account, rest) = rest.split_once('-')?;
    let (project, rest) = rest.split_once('-')?;
    rest.get(.."YYYY-MM-DD".len())?.parse::<Date>().ok()?;
    Some(TenantId::new(account.parse().ok()?, project.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIVE: &str = "out/spans-5-0-2026-12-20.parquet";

    fn target(names: &[&str], requested: Option<TenantId>) -> Result<Option<TenantId>, ImportCommandError> {
        choose(names.iter().map(Path::new), requested)
    }

    #[test]
    fn exports_return_to_their_tenant() {
        let compressed = "old-spans-5-0-2026-12-21.jsonl.gz";
        assert_eq!(target(&[FIVE, compressed], None).unwrap(), Some(TenantId::new(5, 0)));
        let default = [
            "spans-2026-12-20.parquet",
            "spans-0-0-2026-12-21.jsonl",
            "spans-1-2-3.json",
        ];
        assert_eq!(target(&default, None).unwrap(), None);
    }

    #[test]
    fn tenants_are_merged_only_on_request() {
        let requested = Some(TenantId::new(9, 0));
        for other in ["spans-5-1-2026-12-20.jsonl", "spans-2026-12-20.parquet"] {
            assert!(matches!(
                target(&[FIVE, other], None),
                Err(ImportCommandError::SeveralTenants(_))
            ));
            assert_eq!(target(&[FIVE, other], requested).unwrap(), requested);
        }
    }
}
