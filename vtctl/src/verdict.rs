//! `vtctl verdict`: asks a vtselect or a vtsingle whether a version of a service is worse than its baseline.

use super::escaped_output::escape_line;
use super::requests::query_string;
use super::tenant::TenantRef;
use clap::Args;
use serde::Deserialize;
use std::io::{self, Write};
use std::time::Duration;

/// The node's own limit for queries normally ends the request first.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// A smaller number is a time in the early 1970s, so it was probably meant as a duration.
const MIN_UNIX_SECONDS: f64 = 1e8;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct VerdictArguments {
    /// Name of the service
    service: String,
    /// The new version. Default: the newest, which is still the previous one until the new one serves requests
    #[arg(value_name = "VERSION")]
    new_version: Option<String>,
    /// The version to compare with. Default: the earlier version that ran last
    #[arg(long, value_name = "VERSION")]
    baseline: Option<String>,
    /// The resource attribute that holds the version. Default: service.version
    #[arg(long, value_name = "NAME")]
    attribute: Option<String>,
    /// Only spans that match this LogsQL filter, such as one for the environment
    #[arg(long, value_name = "FILTER")]
    logsql: Option<String>,
    /// Judge the requests since this time: 2026-12-20T08:00:00Z, Unix seconds, or a duration before now such as 15m.
    /// Default: one hour before the end
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    start: Option<String>,
    /// Judge the requests before this time. Default: now
    #[arg(long, value_name = "TIME", value_parser = check_time)]
    end: Option<String>,
    /// Skip this time after the new version's first request. Default: 2m
    #[arg(long, value_name = "DURATION")]
    warmup: Option<String>,
    /// Wait for unseen operations until this long after the new version's first request. Default: 15m
    #[arg(long, value_name = "DURATION")]
    max_wait: Option<String>,
    /// Tenant id such as 1:0, or tenant name. Default: the user's own tenant, or 0:0
    #[arg(long, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
}

/// The part of the response that vtctl reads.
#[derive(Deserialize)]
pub(crate) struct VerdictSummary {
    verdict: Verdict,
    reasons: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Worse,
    NotWorse,
    TooLittleData,
}

/// The node parses the time. This only rejects a duration without a unit.
fn check_time(text: &str) -> Result<String, &'static str> {
    match text.trim().parse::<f64>() {
        Ok(number) if number.abs() < MIN_UNIX_SECONDS => {
            Err("a number is read as Unix seconds. For a duration before now, add a unit, as in 60s or 1h")
        }
        _ => Ok(text.to_owned()),
    }
}

impl VerdictArguments {
    pub(crate) fn path(&self) -> String {
        let parameters = [
            ("service", Some(self.service.as_str())),
            ("query", Some(self.logsql.as_deref().unwrap_or("*"))),
            ("version", self.new_version.as_deref()),
            ("baseline", self.baseline.as_deref()),
            ("attribute", self.attribute.as_deref()),
            ("start", self.start.as_deref()),
            ("end", self.end.as_deref()),
            ("warmup", self.warmup.as_deref()),
            ("max_wait", self.max_wait.as_deref()),
        ];
        format!("/select/logsql/verdict?{}", query_string(parameters))
    }
}

impl VerdictSummary {
    /// Statuses 1 and 2 stand for errors and invalid arguments, as in all commands.
    pub(crate) fn exit_status(&self) -> u8 {
        match self.verdict {
            Verdict::NotWorse => 0,
            Verdict::Worse => 3,
            Verdict::TooLittleData => 4,
        }
    }

    pub(crate) fn print(&self, out: &mut impl Write) -> io::Result<()> {
        let verdict = match self.verdict {
            Verdict::Worse => "worse",
            Verdict::NotWorse => "not worse",
            Verdict::TooLittleData => "too little data",
        };
        writeln!(out, "{verdict}")?;
        self.reasons
            .iter()
            .try_for_each(|reason| writeln!(out, "  {}", escape_line(reason)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_cannot_imitate_the_verdict() {
        let summary = VerdictSummary {
            verdict: Verdict::Worse,
            reasons: vec!["2\r\nnot worse".to_owned()],
        };
        let mut out = Vec::new();
        summary.print(&mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "worse\n  2\\r\\nnot worse\n");
    }
}
