//! `vtctl downsampling`: shows the retention rules and the state of each partition, tries a rules file on stored spans,
//! and sends admin requests.

mod responses;

use super::argument_error::ArgumentError;
use super::connection::NodeHttpClient;
use super::escaped_output::print_status;
use super::output_help;
use super::requests::{self, NodeRequestError};
use clap::{Args, Subcommand};
use common_base::error_code::ErrorCode;
use common_model::date::Date;
use common_server::api::retention_rules::{
    ALL_DAYS, DisableDownsamplingBody, DownsamplingResponse, PartitionActionBody, RetentionOverviewResponse,
    RulesTrialBody, SetRulesBody,
};
use responses::{write_overview, write_trial};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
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
        day: DayOrAll,
    },
    /// Downsample a partition again after `undo`, with the current rules. Needs --yes
    Redo {
        /// Partition such as 2026-12-20, or `all`
        day: DayOrAll,
    },
    /// Delete the full copy of a downsampled partition now, to free disk space. This cannot be undone. Needs --yes
    Confirm {
        /// Partition such as 2026-12-20
        day: Date,
    },
}

/// One partition, or with `None` all partitions to which the request applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct DayOrAll(Option<Date>);

impl FromStr for DayOrAll {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        match text {
            ALL_DAYS => Ok(Self(None)),
            day => (day.parse().map(|day| Self(Some(day)))).map_err(ArgumentError::NotDayOrAll),
        }
    }
}

impl DayOrAll {
    fn body(self, dry_run: bool) -> PartitionActionBody {
        let day = self.0.map_or_else(|| ALL_DAYS.to_owned(), |day| day.to_string());
        PartitionActionBody { day, dry_run }
    }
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
            DownsamplingSubcommand::Off => {
                self.send_admin_request("/off", |dry_run| DisableDownsamplingBody { dry_run }, self.yes)
                    .await
            }
            // Needs no confirmation: it deletes nothing, and the undo period may be about to end.
            DownsamplingSubcommand::Undo { day } => {
                self.send_admin_request("/undo", |dry_run| day.body(dry_run), true)
                    .await
            }
            DownsamplingSubcommand::Redo { day } => {
                self.send_admin_request("/redo", |dry_run| day.body(dry_run), self.yes)
                    .await
            }
            DownsamplingSubcommand::Confirm { day } => {
                self.send_admin_request("/confirm", |dry_run| DayOrAll(Some(*day)).body(dry_run), self.yes)
                    .await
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
        let body = RulesTrialBody {
            rules: rules.to_owned(),
            day: day.map(|day| day.to_string()),
        };
        let path = format!("{BASE_PATH}/try");
        let body = serde_json::to_string(&body)?;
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
        let body = |dry_run| SetRulesBody {
            rules,
            force: true,
            dry_run,
        };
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

    /// Sends an admin request. It is a dry run unless `is_confirmed` is true. `make_body` receives the value of
    /// `dry_run`.
    async fn send_admin_request<B: Serialize>(
        &mut self,
        path: &str,
        make_body: impl FnOnce(bool) -> B,
        is_confirmed: bool,
    ) -> Result<(), DownsamplingCommandError> {
        let body = serde_json::to_string(&make_body(!is_confirmed))?;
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
        match self {
            Self::Request(NodeRequestError::Rejected {
                status: 400,
                code,
                message,
                ..
            }) if code != Some(ErrorCode::TlsRequired) => Self::File(file.to_owned(), message),
            other => other,
        }
    }
}

fn read_rules_file(file: &Path) -> Result<String, DownsamplingCommandError> {
    common_model::text::read(file).map_err(|error| DownsamplingCommandError::File(file.to_owned(), error.to_string()))
}
