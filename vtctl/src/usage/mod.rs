//! `vtctl usage`: gets the storage usage from a vtselect or a vtsingle, and prints it as tables.

mod tenants;

use super::CliError;
use super::connection::NodeHttpClient;
use super::escaped_output::{escape_line, print_status};
use super::requests::{self, query_string};
use super::table::format_table;
use super::tenant::TenantRef;
use byte_unit::{Byte, UnitType};
use clap::Args;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_server::api::usage::{DiskUsageSummary, UsageFigures, UsageResponse, UsageRowKey};
use std::collections::BTreeSet;
use std::time::Duration;
use tenants::UsageReport;

/// The first query that groups by a span attribute has to read blocks.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

const BY_TENANT: &str = "tenant";
/// The highest limit that a node accepts.
const MAX_ROWS: usize = 10_000;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct UsageArguments {
    /// Group by tenant, service, operation, key (the size of each attribute), or an attribute name such as team
    #[arg(default_value = BY_TENANT)]
    by: String,
    /// Tenant id such as 1:0, or tenant name. Default: all tenants that you may see
    #[arg(long, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
    /// Only spans with this value, such as service=shop. May be repeated
    #[arg(long = "where", value_name = "NAME=VALUE")]
    conditions: Vec<String>,
    /// Only spans that start at or after this time: 2026-12-20, 2026-12-20T08:00:00Z, Unix seconds, or now-7d. The
    /// range is widened to whole hours or days
    #[arg(long, value_name = "TIME")]
    start: Option<String>,
    /// Only spans that start before this time
    #[arg(long, value_name = "TIME")]
    end: Option<String>,
    /// Also show the bytes per hour (1h) or per day (1d)
    #[arg(long, value_name = "PERIOD")]
    step: Option<String>,
    /// Number of rows to show. The rest are summed in one row
    #[arg(long, default_value = "20", value_name = "NUMBER")]
    limit: usize,
}

/// Returns the usage of the tenant that the arguments name, or else of all that the report by tenant lists.
pub(crate) async fn fetch(
    client: &NodeHttpClient,
    addrs: &[String],
    arguments: &UsageArguments,
) -> Result<UsageReport, CliError> {
    let get = async |query: &UsageArguments| -> Result<UsageResponse, CliError> {
        let body = requests::get_with_timeout(client, addrs, &query.path(), REQUEST_TIMEOUT).await?;
        Ok(serde_json::from_str(&body)?)
    };
    let mut listed: BTreeSet<TenantId> = BTreeSet::new();
    if arguments.by != BY_TENANT && arguments.tenant.is_none() {
        let rows = get(&arguments.for_tenant_list()).await?.rows;
        listed.extend(rows.iter().filter_map(|row| row.key.value.parse::<TenantId>().ok()));
    }
    if let Some(first) = listed.pop_first() {
        client.set_tenant(Some(TenantRef::Id(first)));
    }
    let mut report = UsageReport::new(get(arguments).await?);
    // Relative times must not move on between the requests.
    let same_range = UsageArguments {
        start: report.response.start.map(|seconds| seconds.to_string()),
        end: report.response.end.map(|seconds| seconds.to_string()),
        ..arguments.clone()
    };
    for tenant in listed {
        client.set_tenant(Some(TenantRef::Id(tenant)));
        report.add(get(&same_range).await?, arguments.limit);
    }
    match report.tenants.as_slice() {
        [] if arguments.tenant.is_none() => print_status("This covers all tenants that you may see."),
        [] => print_status("This covers the tenants in the rows."),
        [tenant] => print_status(&format!("This covers only tenant {tenant}.")),
        tenants => print_status(&format!("This covers the tenants {}.", tenants.join(", "))),
    }
    Ok(report)
}

impl UsageArguments {
    fn for_tenant_list(&self) -> Self {
        Self {
            by: BY_TENANT.to_owned(),
            conditions: Vec::new(),
            step: None,
            limit: MAX_ROWS,
            ..self.clone()
        }
    }

    fn path(&self) -> String {
        let limit = self.limit.to_string();
        let parameters = [
            ("by", Some(self.by.as_str())),
            ("limit", Some(limit.as_str())),
            ("start", self.start.as_deref()),
            ("end", self.end.as_deref()),
            ("step", self.step.as_deref()),
        ];
        let conditions = self.conditions.iter().map(|text| ("where", Some(text.as_str())));
        let query = query_string(parameters.into_iter().chain(conditions));
        format!("/select/usage?{query}")
    }
}

/// A table row with its label.
type LabeledFigures<'a> = (String, &'a UsageFigures);

pub(crate) fn render(usage: &UsageReport) -> String {
    let report = &usage.response;
    let mut rows: Vec<LabeledFigures<'_>> = report
        .rows
        .iter()
        .map(|row| (row_label(&row.key), &row.figures))
        .collect();
    if usage.tenants.len() > 1 {
        for ((label, _), tenant) in rows.iter_mut().zip(&usage.row_tenants) {
            *label = format!("{label} ({tenant})");
        }
    }
    if let Some(others) = &report.others {
        rows.push((format!("({} more)", others.rows), &others.figures));
    }
    let currency = report.price.as_ref().map(|price| price.currency.as_str());
    let mut tables = vec![figures_table(&report.by, &rows, &report.total, currency)];
    if !report.times.is_empty() {
        tables.push(time_series_table(report, &rows));
    }
    if let Some(disk) = &report.disk {
        tables.push(disk_table(disk, currency));
    }
    if let Some(spans @ 1..) = report.total.spans_in_log {
        tables.push(format!(
            "Spans that are only in the WAL and not yet included in the bytes: {spans}\n"
        ));
    }
    if report.partial {
        tables.push("A storage node did not respond, so its data is not included.\n".to_owned());
    }
    tables.extend(
        report
            .warnings
            .iter()
            .map(|warning| format!("Warning: {}\n", escape_line(warning))),
    );
    tables.join("\n")
}

fn row_label(key: &UsageRowKey) -> String {
    match (key.value.as_str(), key.level.as_deref(), &key.name) {
        ("", ..) => "(none)".to_owned(),
        (value, Some(level @ ("event" | "link")), _) => format!("{value} (of {level}s)"),
        (value, _, Some(name)) => format!("{value} {name}"),
        (value, ..) => value.to_owned(),
    }
}

fn figures_table(name: &str, rows: &[LabeledFigures<'_>], total: &UsageFigures, currency: Option<&str>) -> String {
    let cells = |label: &str, figures: &UsageFigures| {
        let share = format!("{:.1}%", 100.0 * figures.bytes as f64 / total.bytes.max(1) as f64);
        let mut cells = vec![label.to_owned(), format_size(figures.bytes), share];
        cells.extend(figures.spans.map(|spans| spans.to_string()));
        cells.extend(figures.query_cpu_seconds.map(|seconds| format!("{seconds:.3}s")));
        cells.extend(figures.monthly_cost.map(format_money));
        cells
    };
    let mut header = vec![name.to_owned(), "bytes".to_owned(), "share".to_owned()];
    header.extend(total.spans.map(|_| "spans".to_owned()));
    header.extend(total.query_cpu_seconds.map(|_| "query_cpu".to_owned()));
    header.extend(currency.map(|currency| format!("{currency}/month")));
    let mut lines = vec![header];
    lines.extend(rows.iter().map(|(label, figures)| cells(label, figures)));
    lines.push(cells("total", total));
    format_table(&lines)
}

/// Returns the standard term for a part of the disk usage.
fn part_label(part: &str) -> &str {
    match part {
        "bin" => "trash",
        "log" => "wal",
        "consensus" => "raft",
        other => other,
    }
}

fn disk_table(disk: &DiskUsageSummary, currency: Option<&str>) -> String {
    let figures = |bytes, monthly_cost| UsageFigures {
        bytes,
        monthly_cost,
        ..UsageFigures::default()
    };
    let categories: Vec<UsageFigures> = disk
        .parts
        .iter()
        .map(|row| figures(row.bytes, row.monthly_cost))
        .collect();
    let labels = disk.parts.iter().map(|row| part_label(&row.part).to_owned());
    let rows: Vec<LabeledFigures<'_>> = labels.zip(&categories).collect();
    figures_table("disk", &rows, &figures(disk.bytes, disk.monthly_cost), currency)
}

/// Formats one line for each time step and row that has bytes.
fn time_series_table(report: &UsageResponse, rows: &[LabeledFigures<'_>]) -> String {
    let mut lines = vec![vec!["from".to_owned(), report.by.clone(), "bytes".to_owned()]];
    for (step, seconds) in report.times.iter().enumerate() {
        let day = Date::from_unix_secs(*seconds);
        let time = format!("{day}T{:02}:00Z", seconds % 86_400 / 3_600);
        for (label, figures) in rows {
            if let Some(bytes @ 1..) = figures.steps.as_ref().and_then(|steps| steps.bytes.get(step).copied()) {
                lines.push(vec![time.clone(), label.clone(), format_size(bytes)]);
            }
        }
    }
    format_table(&lines)
}

/// Formats a size in the decimal units that prices use: a GB is 10⁹ bytes.
pub(crate) fn format_size(bytes: u64) -> String {
    format!("{:-.1}", Byte::from_u64(bytes).get_appropriate_unit(UnitType::Decimal))
}

pub(crate) fn format_money(amount: f64) -> String {
    if amount > 0.0 && amount < 0.005 {
        "<0.01".to_owned()
    } else {
        format!("{amount:.2}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_rows_remainder_and_total() {
        let response = r#"{"by":"key","times":[86400],"disk":null,"partial":false,
            "price":{"gigabyte_month":0.1,"currency":"EUR"},
            "total":{"bytes":4000000000,"monthly_cost":0.4},
            "rows":[{"value":"a\u001b[2J","level":"event","bytes":3000000000,"monthly_cost":0.3,"steps":{"bytes":[1500]}}],
            "others":{"rows":2,"bytes":1000000000,"monthly_cost":0.001}}"#;
        let expected = "\
key                     bytes  share   EUR/month
a\\u001b[2J (of events)  3.0GB  75.0%   0.30
(2 more)                1.0GB  25.0%   <0.01
total                   4.0GB  100.0%  0.40

from               key                     bytes
1970-01-02T00:00Z  a\\u001b[2J (of events)  1.5KB
";
        assert_eq!(
            render(&UsageReport::new(serde_json::from_str(response).unwrap())),
            expected
        );
    }
}
