//! The metrics as clients without credentials get them where users are confined to tenants. Any tenant may be such a
//! client, so sizes are rounded: see [`coarse_size`].

use common_plan::query::usage::coarse_size;

/// Rounds the sizes and the used shares of limits in metrics in the Prometheus text format.
pub(super) fn coarsen(metrics: &str) -> String {
    let mut out = String::with_capacity(metrics.len());
    for line in metrics.lines() {
        out.push_str(coarsen_sample(line).as_deref().unwrap_or(line));
        out.push('\n');
    }
    out
}

fn coarsen_sample(line: &str) -> Option<String> {
    let name = line.split(['{', ' ']).next()?;
    let (series, value) = line.rsplit_once(' ')?;
    if name.ends_with("_bytes") || name.ends_with("_bytes_total") {
        Some(format!("{series} {}", coarse_size(value.parse().ok()?)))
    } else if name.ends_with("_used_ratio") {
        Some(format!("{series} {:.3}", value.parse::<f64>().ok()?))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sizes_and_their_ratios_are_rounded() {
        for (exact, expected) in [
            (
                "vt_data_size_bytes{type=\"a b\"} 4097",
                "vt_data_size_bytes{type=\"a b\"} 8192",
            ),
            ("vt_transfer_bytes_total 1", "vt_transfer_bytes_total 4096"),
            ("vt_wal_bytes 0", "vt_wal_bytes 0"),
            (
                "vt_tenant_quota_used_ratio 0.8123456",
                "vt_tenant_quota_used_ratio 0.812",
            ),
            ("vt_rows_total 17", "vt_rows_total 17"),
            ("# HELP vt_wal_bytes 17", "# HELP vt_wal_bytes 17"),
        ] {
            assert_eq!(coarsen(exact), format!("{expected}\n"));
        }
    }
}
