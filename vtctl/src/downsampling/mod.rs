//! `vtctl downsampling`: shows the retention rules and the state of each partition, tries a rules file on stored spans,
//! and sends admin requests.

mod responses;

use super::argument_error::ArgumentError;
use super::connection::NodeHttpClient;
use super::escaped_output::print_status;
use super::output_help;
use super::requests::{self, NodeRequestError};
use clap::{Args, Subcommand};
use common_model::date::Date;
use common_server::api::retention_rules::{ALL_DAYS, DownsamplingResponse, RetentionOverviewResponse};
use responses::{write_overview, write_trial};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

const BASE_PATH: &str = "/select/retention";
/// A trial runs many queries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1_800);

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct DownsamplingArguments {
    #[command(subcommand)]
    action: Option<DownsamplingSubcommand>,
}

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
enum DownsamplingSubcommand {
    /// List the partitions with their state, size and cost. This is the default
    #[command(after_long_help = output_help::DOWNSAMPLING)]
    Show,
    /// Print the current rules file, for editing
    Rules,
    /// Show what a rules file would keep and delete in one stored partition. Changes nothing
    #[command(after_long_help = output_help::DOWNSAMPLING_TRY)]
    Try {
        /// Rules file in TOML. See docs/data/downsampling.md
        file: PathBuf,
        /// Partition to try the rules on, such as 2026-12-20. Default: the newest past day that is not downsampled
        #[arg(long, value_name = "DAY")]
        day: Option<Date>,
    },
    /// Try a rules file, then use it to downsample partitions from now on. Needs --yes
    #[command(after_long_help = output_help::DOWNSAMPLING_TRY)]
    Set {
        /// Rules file in TOML. See docs/data/downsampling.md
        file: PathBuf,
        /// Partition to try the rules on
        #[arg(long, value_name = "DAY")]
        day: Option<Date>,
        /// With --yes: set the rules without trying them first, and so without any warnings
        #[arg(long)]
        force: bool,
    },
    /// Stop downsampling further partitions. Needs --yes
    Off,
    /// Restore the full copy of a partition that was downsampled within the last --retention.trashPeriod
    Undo {
        /// Partition such as 2026-12-20, or `all`
        #[arg(value_parser = parse_day_or_all)]
        day: String,
    },
    /// Downsample a partition again after `undo`, with the current rules. Needs --yes
    Redo {
        /// Partition such as 2026-12-20, or `all`
        #[arg(value_parser = parse_day_or_all)]
        day: String,
    },
    /// Delete the full copy of a downsampled partition now, to free disk space. This cannot be undone. Needs --yes
    Confirm {
        /// Partition such as 2026-12-20
        day: Date,
    },
}

/// Checks the name of one partition, or the word for all partitions to which the request applies.
fn parse_day_or_all(text: &str) -> Result<String, ArgumentError> {
    if text == ALL_DAYS {
        return Ok(text.to_owned());
    }
    let day: Date = text.parse().map_err(ArgumentError::NotDayOrAll)?;
    Ok(day.to_string())
}

/// Error of `vtctl downsampling`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DownsamplingCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("{0}\nNothing was changed. Run again with {1}.")]
    NotConfirmed(String, &'static str),
    #[error("no retention rules are set")]
    NoRules,
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, String),
    #[error("unexpected response: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Runs one `vtctl downsampling` command.
pub(crate) struct DownsamplingCommand<'a, W> {
    pub(crate) client: &'a NodeHttpClient,
    pub(crate) addrs: &'a [String],
    pub(crate) yes: bool,
    pub(crate) json: bool,
    pub(crate) out: &'a mut W,
}

impl<W: Write> DownsamplingCommand<'_, W> {
    pub(crate) async fn run(mut self, arguments: &DownsamplingArguments) -> Result<(), DownsamplingCommandError> {
        match arguments.action.as_ref().unwrap_or(&DownsamplingSubcommand::Show) {
            DownsamplingSubcommand::Show => {
                let response = self.fetch_overview().await?;
                self.print(&response, write_overview).map(drop)
            }
            DownsamplingSubcommand::Rules => {
                let overview: RetentionOverviewResponse = serde_json::from_str(&self.fetch_overview().await?)?;
                let text = overview.rules.ok_or(DownsamplingCommandError::NoRules)?.text;
                if self.json {
                    Ok(writeln!(self.out, "{}", json!({ "rules": text }))?)
                } else {
                    Ok(write!(self.out, "{text}")?)
                }
            }
            DownsamplingSubcommand::Try { file, day } => {
                let response = self.run_trial(file, &read_rules_file(file)?, *day).await?;
                self.print(&response, write_trial).map(drop)
            }
            DownsamplingSubcommand::Set { file, day, force } => self.set(file, *day, *force).await,
            DownsamplingSubcommand::Off => self.send_admin_request("/off", json!({}), self.yes).await,
            // Needs no confirmation: it deletes nothing, and the undo period may be about to end.
            DownsamplingSubcommand::Undo { day } => self.send_admin_request("/undo", json!({ "day": day }), true).await,
            DownsamplingSubcommand::Redo { day } => {
                self.send_admin_request("/redo", json!({ "day": day }), self.yes).await
            }
            DownsamplingSubcommand::Confirm { day } => {
                let body = json!({ "day": day.to_string() });
                self.send_admin_request("/confirm", body, self.yes).await
            }
        }
    }

    async fn fetch_overview(&self) -> Result<String, NodeRequestError> {
        requests::get_with_timeout(self.client, self.addrs, BASE_PATH, REQUEST_TIMEOUT).await
    }

    fn print<T: DeserializeOwned>(
        &mut self,
        response: &str,
        write: fn(&mut W, &T) -> io::Result<()>,
    ) -> Result<T, DownsamplingCommandError> {
        let parsed: T = serde_json::from_str(response)?;
        if self.json {
            writeln!(self.out, "{response}")?
        } else {
            write(self.out, &parsed)?
        }
        Ok(parsed)
    }

    async fn run_trial(&self, file: &Path, rules: &str, day: Option<Date>) -> Result<String, DownsamplingCommandError> {
        let path = format!("{BASE_PATH}/try");
        let body = json!({ "rules": rules, "day": day.map(|day| day.to_string()) }).to_string();
        let response =
            requests::post_with_timeout(self.client, self.addrs, (&path, &body), true, REQUEST_TIMEOUT).await;
        response.map_err(|error| DownsamplingCommandError::from(error).in_file(file))
    }

    async fn set(&mut self, file: &Path, day: Option<Date>, force: bool) -> Result<(), DownsamplingCommandError> {
        let rules = read_rules_file(file)?;
        let mut has_warnings = false;
        if !(force && self.yes) {
            let response = self.run_trial(file, &rules, day).await?;
            has_warnings = !self.print(&response, write_trial)?.warnings.is_empty();
        }
        // `force` keeps the node from trying the rules a second time.
        let body = json!({ "rules": rules, "force": true });
        let result = self.send_admin_request("/set", body, self.yes && !has_warnings).await;
        result.map_err(|error| match error {
            DownsamplingCommandError::NotConfirmed(effect, _) if has_warnings => {
                DownsamplingCommandError::NotConfirmed(
                    effect,
                    "--yes after you have fixed the warnings, or with --yes --force to ignore them",
                )
            }
            other => other.in_file(file),
        })
    }

    /// Sends an admin request. It is a dry run unless `is_confirmed` is true.
    async fn send_admin_request(
        &mut self,
        path: &str,
        mut body: Value,
        is_confirmed: bool,
    ) -> Result<(), DownsamplingCommandError> {
        body["dry_run"] = json!(!is_confirmed);
        let body = body.to_string();
        let path = format!("{BASE_PATH}{path}");
        let response =
            requests::post_to_first_reachable(self.client, self.addrs, (&path, &body), REQUEST_TIMEOUT).await?;
        let DownsamplingResponse { effect, .. } = serde_json::from_str(&response)?;
        if is_confirmed {
            // The effect is the same text as that of a dry run.
            print_status("The request was applied.");
        }
        match (is_confirmed, self.json) {
            (false, _) => Err(DownsamplingCommandError::NotConfirmed(effect, "--yes")),
            (true, true) => Ok(writeln!(self.out, "{response}")?),
            (true, false) => Ok(writeln!(self.out, "{effect}")?),
        }
    }
}

impl DownsamplingCommandError {
    /// Attributes a 400 response to the rules file, which is usually its cause.
    fn in_file(self, file: &Path) -> Self {
        if let Self::Request(error) = &self
            && let Some(message) = error.invalid_request_message()
        {
            return Self::File(file.to_owned(), message.to_owned());
        }
        self
    }
}

fn read_rules_file(file: &Path) -> Result<String, DownsamplingCommandError> {
    common_model::text::read(file).map_err(|error| DownsamplingCommandError::File(file.to_owned(), error.to_string()))
}
