//! `vtctl downsampling`: shows keep rules and what has become of days, tries a file of rules on stored spans, and gives orders.

mod told;

use super::ask::{self, AskError};
use super::connection::Caller;
use super::output_help;
use clap::{Args, Subcommand};
use common::date::Date;
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Display;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use told::{Overview, Trial};

const BASE: &str = "/select/retention";
/// A trial is many queries.
const PATIENCE: Duration = Duration::from_secs(1_800);

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetentionArguments {
    #[command(subcommand)]
    action: Option<RetentionAction>,
}

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
enum RetentionAction {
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
    /// Restore the full copy of a partition that was downsampled within the last --retention.binPeriod
    Undo {
        /// Partition such as 2026-12-20, or `all`
        day: Days,
    },
    /// Downsample a partition again after `undo`, with the current rules. Needs --yes
    Redo {
        /// Partition such as 2026-12-20, or `all`
        day: Days,
    },
    /// Delete the full copy of a downsampled partition now, to free disk space. This cannot be undone. Needs --yes
    Confirm {
        /// Partition such as 2026-12-20
        day: Date,
    },
}

/// One day, or all that an order can be given for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Days(Option<Date>);

impl FromStr for Days {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "all" => Ok(Self(None)),
            day => (day.parse().map(|day| Self(Some(day)))).map_err(|error| format!("{error}, or all")),
        }
    }
}

impl Days {
    fn body(self) -> Value {
        json!({ "day": self.0.map_or_else(|| "all".to_owned(), |day| day.to_string()) })
    }
}

/// Why there is nothing to show, or nothing was changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RetentionError {
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("{0}. This command needs a running vtselect or vtsingle of a release that supports downsampling")]
    WrongNode(AskError),
    #[error("{0}\nNothing was changed. Run again with {1}.")]
    NotSure(String, &'static str),
    #[error("no retention rules are set")]
    NoRules,
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, String),
    #[error("unexpected response: {0}")]
    Answer(#[from] serde_json::Error),
    #[error("{0}")]
    Io(#[from] io::Error),
}

#[derive(Deserialize)]
struct Ordered {
    effect: String,
}

/// A command at work.
pub(crate) struct Retaining<'a, W> {
    pub(crate) caller: &'a Caller,
    pub(crate) addrs: &'a [String],
    pub(crate) yes: bool,
    pub(crate) json: bool,
    pub(crate) out: &'a mut W,
}

impl<W: Write> Retaining<'_, W> {
    pub(crate) async fn run(mut self, arguments: &RetentionArguments) -> Result<(), RetentionError> {
        match arguments.action.as_ref().unwrap_or(&RetentionAction::Show) {
            RetentionAction::Show => {
                let answer = self.call(Method::GET, "", "").await?;
                self.print::<Overview>(&answer).map(drop)
            }
            RetentionAction::Rules => {
                let overview: Overview = serde_json::from_str(&self.call(Method::GET, "", "").await?)?;
                let text = overview.rules.ok_or(RetentionError::NoRules)?.text;
                match self.json {
                    true => Ok(writeln!(self.out, "{}", json!({ "rules": text }))?),
                    false => Ok(write!(self.out, "{text}")?),
                }
            }
            RetentionAction::Try { file, day } => {
                let answer = self.trial(file, &read(file)?, *day).await?;
                self.print::<Trial>(&answer).map(drop)
            }
            RetentionAction::Set { file, day, force } => self.set(file, *day, *force).await,
            RetentionAction::Off => self.order("/off", json!({}), self.yes).await,
            // It deletes nothing, and its time may be running out.
            RetentionAction::Undo { day } => self.order("/undo", day.body(), true).await,
            RetentionAction::Redo { day } => self.order("/redo", day.body(), self.yes).await,
            RetentionAction::Confirm { day } => self.order("/confirm", Days(Some(*day)).body(), self.yes).await,
        }
    }

    /// To the first node that is there. What may have been done is not sent to another one.
    async fn call(&self, method: Method, path: &str, body: &str) -> Result<String, RetentionError> {
        let (only_asks, mut failed) = (matches!(path, "" | "/try"), AskError::NoAddress);
        for addr in self.addrs {
            match ask::of(
                self.caller,
                addr,
                method.clone(),
                &format!("{BASE}{path}"),
                body,
                PATIENCE,
            )
            .await
            {
                Err(error @ AskError::Unreachable { .. }) => failed = error,
                Err(error @ AskError::Unanswered { .. }) if !only_asks => {
                    return Err(AskError::Unsure(error.into()).into());
                }
                Err(error @ AskError::Refused { status: 404, .. }) => return Err(RetentionError::WrongNode(error)),
                answer => return Ok(answer?),
            }
        }
        Err(RetentionError::WrongNode(failed))
    }

    fn print<T: DeserializeOwned + Display>(&mut self, answer: &str) -> Result<T, RetentionError> {
        let read: T = serde_json::from_str(answer)?;
        match self.json {
            true => writeln!(self.out, "{answer}")?,
            false => write!(self.out, "{read}")?,
        }
        Ok(read)
    }

    async fn trial(&self, file: &Path, rules: &str, day: Option<Date>) -> Result<String, RetentionError> {
        let body = json!({ "rules": rules, "day": day.map(|day| day.to_string()) });
        let answer = self.call(Method::POST, "/try", &body.to_string()).await;
        answer.map_err(|error| error.in_file(file))
    }

    async fn set(&mut self, file: &Path, day: Option<Date>, force: bool) -> Result<(), RetentionError> {
        let (rules, mut is_doubted) = (read(file)?, false);
        if !(force && self.yes) {
            let answer = self.trial(file, &rules, day).await?;
            is_doubted = !self.print::<Trial>(&answer)?.warnings.is_empty();
        }
        // They need no second trial by the node.
        let body = json!({ "rules": rules, "force": true });
        let ordered = self.order("/set", body, self.yes && !is_doubted).await;
        ordered.map_err(|error| match error {
            RetentionError::NotSure(effect, _) if is_doubted => RetentionError::NotSure(
                effect,
                "--yes after you have fixed the warnings, or with --yes --force to ignore them",
            ),
            other => other.in_file(file),
        })
    }

    /// Unless it `is_sure`, only asks what the order would do.
    async fn order(&mut self, path: &str, mut body: Value, is_sure: bool) -> Result<(), RetentionError> {
        body["dry_run"] = json!(!is_sure);
        let answer = self.call(Method::POST, path, &body.to_string()).await?;
        let Ordered { effect } = serde_json::from_str(&answer)?;
        match (is_sure, self.json) {
            (false, _) => Err(RetentionError::NotSure(effect, "--yes")),
            (true, true) => Ok(writeln!(self.out, "{answer}")?),
            (true, false) => Ok(writeln!(self.out, "{effect}")?),
        }
    }
}

impl RetentionError {
    /// What the node finds wrong with a request is wrong with the file, as a rule.
    fn in_file(self, file: &Path) -> Self {
        match self {
            Self::Ask(AskError::Refused { status: 400, text, .. }) if !text.contains("HTTPS") => {
                Self::File(file.to_owned(), text)
            }
            other => other,
        }
    }
}

fn read(file: &Path) -> Result<String, RetentionError> {
    common::text::read(file).map_err(|error| RetentionError::File(file.to_owned(), error.to_string()))
}
