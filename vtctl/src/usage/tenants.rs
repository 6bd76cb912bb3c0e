//! Combines the usage of several tenants, since a node breaks down the spans of one tenant at a time. Each row keeps
//! its tenant, so the largest rows overall are among the largest of each tenant.

use common_server::api::usage::{RemainingUsageRows, UsageFigures, UsageResponse, UsageRow};
use std::cmp::Reverse;
use std::ops::Add;

pub(crate) struct UsageReport {
    pub(super) response: UsageResponse,
    /// The tenants that are covered. Empty if the rows are tenants.
    pub(super) tenants: Vec<String>,
    /// The tenant of each row.
    pub(super) row_tenants: Vec<String>,
}

impl UsageReport {
    pub(super) fn new(response: UsageResponse) -> Self {
        let tenants = Vec::from_iter(response.tenant.clone());
        let row_tenants = tenants.iter().cycle().take(response.rows.len()).cloned().collect();
        Self {
            response,
            tenants,
            row_tenants,
        }
    }

    /// Adds the response for another tenant, and keeps the `limit` largest rows.
    pub(super) fn add(&mut self, other: UsageResponse, limit: usize) {
        // A proxy may give all requests the same tenant.
        let Some(tenant) = other.tenant.filter(|tenant| !self.tenants.contains(tenant)) else {
            return;
        };
        let response = &mut self.response;
        response.tenant = None;
        response.partial |= other.partial;
        response.warnings.extend(other.warnings);
        response.warnings.sort();
        response.warnings.dedup();
        add_figures(&mut response.total, &other.total);

        let mut rows: Vec<(UsageRow, String)> = response.rows.drain(..).zip(self.row_tenants.drain(..)).collect();
        rows.extend(other.rows.into_iter().map(|row| (row, tenant.clone())));
        rows.sort_by_key(|(row, _)| Reverse((row.figures.bytes, row.figures.spans)));
        let cut = rows.split_off(limit.min(rows.len()));
        let cut = cut.into_iter().map(|(row, _)| RemainingUsageRows {
            rows: 1,
            figures: row.figures,
        });
        let remainders = response.others.take().into_iter().chain(other.others).chain(cut);
        response.others = remainders.reduce(|mut sum, part| {
            sum.rows += part.rows;
            add_figures(&mut sum.figures, &part.figures);
            sum
        });
        (response.rows, self.row_tenants) = rows.into_iter().unzip();
        self.tenants.push(tenant);
    }

    /// Returns the node's format, with the tenants added.
    pub(crate) fn to_json(&self) -> Result<String, serde_json::Error> {
        let mut json = serde_json::to_value(&self.response)?;
        let rows = json["rows"].as_array_mut().into_iter().flatten();
        for (row, tenant) in rows.zip(&self.row_tenants) {
            row["tenant"] = tenant.as_str().into();
        }
        if !self.tenants.is_empty() {
            json["tenants"] = self.tenants.clone().into();
        }
        Ok(json.to_string())
    }
}

fn add_figures(sum: &mut UsageFigures, part: &UsageFigures) {
    sum.bytes += part.bytes;
    add_each(&mut sum.monthly_cost, &part.monthly_cost);
    add_each(&mut sum.spans, &part.spans);
    add_each(&mut sum.spans_in_log, &part.spans_in_log);
    add_each(&mut sum.query_cpu_seconds, &part.query_cpu_seconds);
    if let Some((sum, part)) = sum.steps.as_mut().zip(part.steps.as_ref()) {
        add_each(&mut sum.bytes, &part.bytes);
        add_each(sum.spans.iter_mut().flatten(), part.spans.iter().flatten());
        add_each(
            sum.query_cpu_seconds.iter_mut().flatten(),
            part.query_cpu_seconds.iter().flatten(),
        );
    }
}

fn add_each<'a, T: Add<Output = T> + Copy + 'a>(
    sums: impl IntoIterator<Item = &'a mut T>,
    parts: impl IntoIterator<Item = &'a T>,
) {
    for (sum, part) in sums.into_iter().zip(parts) {
        *sum = *sum + *part;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns a response with two rows, and one more of a single byte in `others`.
    fn response(tenant: &str, [first, second]: [u64; 2]) -> UsageResponse {
        let row = |value: &str, bytes: u64| json!({"value": value, "bytes": bytes, "steps": {"bytes": [bytes]}});
        let response = json!({
            "by": "service", "tenant": tenant, "times": [0], "partial": false, "total": row("", first + second + 1),
            "rows": [row("a", first), row("b", second)], "others": {"rows": 1, "bytes": 1, "steps": {"bytes": [1]}},
        });
        serde_json::from_value(response).unwrap()
    }

    #[test]
    fn rows_and_remainder_add_up_to_the_total_of_all_tenants() {
        let mut report = UsageReport::new(response("0:0", [30, 10]));
        report.add(response("5:0", [40, 20]), 2);
        report.add(response("5:0", [40, 20]), 2);
        let found: Value = serde_json::from_str(&report.to_json().unwrap()).unwrap();
        assert_eq!(found["tenants"], json!(["0:0", "5:0"]));
        let rows = found["rows"].as_array().unwrap().iter();
        let rows = Value::from_iter(rows.map(|row| json!([row["tenant"], row["value"], row["bytes"]])));
        assert_eq!(rows, json!([["5:0", "a", 40], ["0:0", "a", 30]]));
        let sums = ["others", "total"].map(|name| json!([found[name]["bytes"], found[name]["steps"]["bytes"]]));
        assert_eq!(sums, [json!([32, [32]]), json!([102, [102]])]);
        assert_eq!(found["others"]["rows"], 4);
    }
}
