//! Keeps an import from merging tenants silently. The files never choose the tenant that receives them: in another
//! deployment, the same id may belong to someone else.

use super::ImportCommandError;
use crate::export::PARQUET_TENANT_KEY;
use common_model::date::Date;
use common_model::ids::TenantId;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

/// Returns a warning if `target` merges several tenants. Without a `target`, the spans go to `default`.
///
/// # Errors
/// Fails if the exports are from several tenants, unless `target` is none of them. A user who names one of them
/// probably expects the other files to be skipped. Also fails if they would change their tenant without a `target`,
/// except from 0:0, which also stands for the default tenant of whoever exported them.
pub(super) fn check<'a>(
    paths: impl Iterator<Item = &'a Path>,
    target: Option<TenantId>,
    default: Option<TenantId>,
) -> Result<Option<String>, ImportCommandError> {
    let exported_tenant = |path: &Path| tenant_in_metadata(path).or_else(|| tenant_in_name(path));
    let tenants: BTreeSet<TenantId> = paths.filter_map(exported_tenant).collect();
    let names = tenants.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match (tenants.len(), target) {
        (2.., Some(target)) if !tenants.contains(&target) => Ok(Some(format!(
            "--tenant merges the exports of the tenants {names} into {target}"
        ))),
        (2.., _) => Err(ImportCommandError::SeveralTenants(names)),
        (1, None)
            if tenants
                .iter()
                .any(|&id| id != TenantId::default() && Some(id) != default) =>
        {
            Err(ImportCommandError::ExportOfOtherTenant(names))
        }
        _ => Ok(None),
    }
}

/// Returns the tenant that a Parquet export records. A damaged file is reported when it is imported.
fn tenant_in_metadata(path: &Path) -> Option<TenantId> {
    let reader = SerializedFileReader::new(File::open(path).ok()?).ok()?;
    let entries = reader.metadata().file_metadata().key_value_metadata()?;
    let entry = entries.iter().find(|entry| entry.key == PARQUET_TENANT_KEY)?;
    entry.value.as_deref()?.parse().ok()
}

/// Returns the tenant in a name such as `spans-5-0-2026-12-20.jsonl`, which may have gained a prefix or suffix. An
/// export without `--tenant` has only the date in its name, and counts as the default tenant's.
fn tenant_in_name(path: &Path) -> Option<TenantId> {
    let (_, rest) = path.file_name()?.to_str()?.rsplit_once("spans-")?;
    if starts_with_date(rest) {
        return Some(TenantId::default());
    }
    let (account, rest) = rest.split_once('-')?;
    let (project, rest) = rest.split_once('-')?;
    let tenant = TenantId::new(account.parse().ok()?, project.parse().ok()?);
    starts_with_date(rest).then_some(tenant)
}

fn starts_with_date(text: &str) -> bool {
    let Some((prefix, rest)) = text.split_at_checked("YYYY-MM-DD".len()) else {
        return false;
    };
    // Otherwise, `2000-10-2026-12-20` would start with a date instead of the tenant 2000:10.
    prefix.parse::<Date>().is_ok() && !rest.starts_with(|next: char| next.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIVE: &str = "out/spans-5-0-2026-12-20.parquet";

    fn warning(names: &[&str], account: Option<u32>) -> Result<Option<String>, ImportCommandError> {
        check(
            names.iter().map(Path::new),
            account.map(|account| TenantId::new(account, 0)),
            None,
        )
    }

    #[test]
    fn exports_of_one_tenant_are_accepted() {
        let files = [FIVE, "old-spans-5-0-2026-12-21.jsonl.gz", "spans-1-2-3.json"];
        assert!(warning(&files, None).unwrap_err().to_string().contains("--tenant 5:0"));
        let into_default = |account| check(files.iter().map(Path::new), None, Some(TenantId::new(account, 0)));
        assert_eq!(into_default(5).unwrap(), None);
        assert!(into_default(9).is_err());
        assert_eq!(warning(&files, Some(9)).unwrap(), None);
        let default = ["spans-2026-12-20.parquet", "spans-0-0-2026-12-21.jsonl"];
        assert_eq!(warning(&default, None).unwrap(), None);
        assert!(warning(&["spans-2000-10-2026-12-20.jsonl"], None).is_err());
    }

    #[test]
    fn tenants_are_merged_only_into_another_named_tenant() {
        for other in [
            "spans-5-1-2026-12-20.jsonl",
            "spans-2026-12-20.parquet",
            "spans-2000-10-2026-12-20.jsonl",
        ] {
            assert!(warning(&[FIVE, other], None).is_err());
            assert!(warning(&[FIVE, other], Some(5)).is_err());
            assert!(warning(&[FIVE, other], Some(9)).unwrap().is_some());
        }
    }
}
