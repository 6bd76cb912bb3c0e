//! `vtctl erase`: counts what a filter finds, orders it with that count, and follows the order until it is done.

mod arguments;
mod told;

pub(crate) use arguments::EraseArguments;

use super::ask::{self, AskError, escaped};
use super::connection::Caller;
use super::tenant::TenantRef;
use arguments::{Action, Choice};
use common::erasure::{BadList, ErasureList};
use hyper::Method;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use told::{Counted, Orders, Record};

const BASE: &str = "/select/erase";
/// A count is two queries, and an order a list to all nodes besides.
const PATIENCE: Duration = Duration::from_secs(600);
/// Between two looks at an order.
const LOOK: Duration = Duration::from_millis(500);
/// For so long the looks may fail.
const SILENCE: Duration = Duration::from_secs(60);
/// So many entries fit into an order that is signed with the operator's token.
const ENTRIES_PER_ORDER: usize = 8_000;

/// Why nothing was erased, or not all.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EraseError {
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("{0}. This command needs a vtselect or vtsingle of a release that supports erasure")]
    WrongNode(AskError),
    #[error("{0}\nNothing was changed. Run again with {1}.")]
    NotSure(&'static str, String),
    #[error("{0}")]
    Other(String),
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error(transparent)]
    List(#[from] BadList),
    #[error("unexpected response: {0}")]
    Answer(#[from] serde_json::Error),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A command at work.
pub(crate) struct Erasing<'a, W> {
    pub(crate) caller: &'a Caller,
    pub(crate) addrs: &'a [String],
    pub(crate) yes: bool,
    pub(crate) json: bool,
    pub(crate) out: &'a mut W,
}

impl<W: Write> Erasing<'_, W> {
    pub(crate) async fn run(mut self, arguments: &EraseArguments) -> Result<(), EraseError> {
        match &arguments.action {
            Action::Traces(choice) => self.erase(form(choice, [("what", Some("traces"))])?, choice).await,
            Action::Spans(choice) => self.erase(form(choice, [("what", Some("spans"))])?, choice).await,
            Action::Attribute { key, level, choice } => {
                let what = [
                    ("what", Some("attribute")),
                    ("key", Some(key)),
                    ("level", level.as_deref()),
                ];
                self.erase(form(choice, what)?, choice).await
            }
            Action::List => self.list().await,
            Action::Show { number } => self.show(*number).await,
            Action::Withdraw { number } => self.withdraw(*number).await,
            Action::Export { number, file } => write_new(file, &self.get(&format!("/{number}/list")).await?),
            Action::Reapply { file } => {
                let text = std::fs::read(file).map_err(|error| EraseError::File(file.clone(), error))?;
                let list = ErasureList::parse(&text)?;
                if arguments.tenant.is_none() {
                    self.caller.set_tenant(Some(TenantRef::Id(list.tenant())));
                }
                self.again(&list).await
            }
        }
    }

    async fn get(&self, path: &str) -> Result<String, EraseError> {
        Ok(ask::ask(self.caller, self.addrs, &format!("{BASE}{path}")).await?)
    }

    /// To the first node that is there. What may have been done is not sent to another one.
    async fn post(&self, path: &str, body: &str) -> Result<String, EraseError> {
        let (path, mut failed) = (format!("{BASE}{path}"), AskError::NoAddress);
        for addr in self.addrs {
            match ask::of(self.caller, addr, Method::POST, &path, body, PATIENCE).await {
                Err(error @ AskError::Unreachable { .. }) => failed = error,
                Err(error @ AskError::Unanswered { .. }) => return Err(AskError::Unsure(error.into()).into()),
                answer => return Ok(answer?),
            }
        }
        Err(failed.into())
    }

    /// The orders so far. It also shows whether the node knows erasures at all.
    async fn orders(&self) -> Result<String, EraseError> {
        match self.get("").await {
            Err(EraseError::Ask(error @ AskError::Refused { status: 404, .. })) => Err(EraseError::WrongNode(error)),
            answer => answer,
        }
    }

    fn print<T: DeserializeOwned + Display>(&mut self, answer: &str) -> Result<T, EraseError> {
        let read: T = serde_json::from_str(answer)?;
        match self.json {
            true => writeln!(self.out, "{answer}")?,
            false => write!(self.out, "{read}")?,
        }
        Ok(read)
    }

    async fn show(&mut self, number: u64) -> Result<(), EraseError> {
        let answer = self.get(&format!("/{number}")).await?;
        self.print::<Record>(&answer).map(drop)
    }

    async fn list(&mut self) -> Result<(), EraseError> {
        let answer = self.orders().await?;
        let Orders { orders } = serde_json::from_str(&answer)?;
        match self.json {
            true => writeln!(self.out, "{answer}")?,
            false if orders.is_empty() => writeln!(self.out, "This tenant has no erasure requests.")?,
            false => orders
                .iter()
                .try_for_each(|of| writeln!(self.out, "{}", of.summary()))?,
        }
        Ok(())
    }

    async fn erase(&mut self, form: String, choice: &Choice) -> Result<(), EraseError> {
        self.orders().await?;
        let answer = self.post("/count", &form).await?;
        let Counted { numbers, list, .. } = serde_json::from_str(&answer)?;
        let count = numbers.count;
        if !self.yes || choice.count != Some(count) || count == 0 {
            self.print::<Counted>(&answer)?;
            return match choice.count {
                None | Some(0) if count == 0 => Ok(()),
                Some(given) if given != count => Err(EraseError::Other(format!(
                    "the count is now {count}, not {given}. Nothing was changed"
                ))),
                _ => Err(EraseError::NotSure(
                    "Erased data cannot be restored. To keep a copy, add --save FILE.",
                    format!("--count {count} --yes"),
                )),
            };
        }
        if let Some(file) = &choice.save {
            write_new(file, &self.post("/spans", &form).await?)?;
        }
        // With the hash of what was counted, so that nothing goes that was not saved.
        let ordered = self.post("", &format!("{form}&count={count}&list={list}")).await?;
        self.follow(ordered).await
    }

    /// Tells of each node's progress until the order is done.
    async fn follow(&mut self, mut answer: String) -> Result<(), EraseError> {
        let mut record: Record = serde_json::from_str(&answer)?;
        let number = record.number;
        say(&format!(
            "Erasure request {number} was accepted. It continues if you stop vtctl: check it with `vtctl erase show {number}`."
        ));
        let (mut told, mut heard) = (Vec::new(), Instant::now());
        while !record.is_done() && !record.needs_takeover() {
            let lines: Vec<String> = record.nodes.iter().map(|node| format!("  {node}")).collect();
            lines
                .iter()
                .filter(|line| !told.contains(*line))
                .for_each(|line| say(line));
            told = lines;
            sleep(LOOK).await;
            match self.get(&format!("/{number}")).await {
                Ok(next) => (record, answer, heard) = (serde_json::from_str(&next)?, next, Instant::now()),
                Err(error) if heard.elapsed() >= SILENCE => return Err(error),
                Err(_) => {}
            }
        }
        self.print::<Record>(&answer)?;
        match record.nodes.iter().find(|node| node.error.is_some()) {
            Some(node) => Err(EraseError::Other(format!(
                "queries no longer return the data, but a node reported an error: {node}"
            ))),
            None => Ok(()),
        }
    }

    async fn withdraw(&mut self, number: u64) -> Result<(), EraseError> {
        if !self.yes {
            self.show(number).await?;
            let effect =
                "These spans will be stored again if they are sent again. The request's list of ids will be deleted.";
            return Err(EraseError::NotSure(effect, "--yes".to_owned()));
        }
        self.print::<Record>(&self.post(&format!("/{number}/withdraw"), "").await?)
            .map(drop)
    }

    async fn again(&mut self, list: &ErasureList) -> Result<(), EraseError> {
        if !self.yes {
            let (entries, traces, tenant) = (list.len(), list.traces().len(), list.tenant());
            say(&format!(
                "The file has {entries} entries for {traces} traces of tenant {tenant}."
            ));
            return Err(EraseError::NotSure(
                "The data listed in the file will be erased.",
                "--yes".to_owned(),
            ));
        }
        self.orders().await?;
        // All are given first: nodes carry out together what they find.
        let mut given = Vec::new();
        for part in list.split(ENTRIES_PER_ORDER) {
            given.push(self.post("/again", &part.to_text()).await?);
        }
        for order in given {
            self.follow(order).await?;
        }
        Ok(())
    }
}

/// Beside the answer, which scripts read.
fn say(line: &str) {
    // The order goes on whether anybody reads this or not.
    let _ = writeln!(io::stderr(), "{line}");
}

fn form<const N: usize>(choice: &Choice, what: [(&str, Option<&str>); N]) -> Result<String, io::Error> {
    let filter = &choice.filter;
    let filters = [
        ("q", &filter.traceql),
        ("query", &filter.logsql),
        ("trace_id", &filter.trace),
    ];
    let mut pairs = Vec::new();
    for (name, text) in filters
        .into_iter()
        .filter_map(|(name, text)| Some((name, text.as_deref()?)))
    {
        pairs.push(match text {
            "-" => format!("{name}={}", escaped(io::read_to_string(io::stdin())?.trim())),
            text => format!("{name}={}", escaped(text)),
        });
    }
    let bounds = [
        ("start", &choice.start),
        ("end", &choice.end),
        ("reason", &choice.reason),
    ];
    let others = bounds
        .map(|(name, text)| (name, text.as_deref()))
        .into_iter()
        .chain(what);
    for (name, text) in others.filter_map(|(name, text)| Some((name, text?))) {
        // A variable of a script that is not set. Without the bound, more would go than was meant.
        if text.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name} is empty")));
        }
        pairs.push(format!("{name}={}", escaped(text)));
    }
    Ok(pairs.join("&"))
}

/// For its owner alone, and on the disk before anything is erased. A file that is there may be all that is left of other spans.
fn write_new(path: &Path, text: &str) -> Result<(), EraseError> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write().map_err(|error| EraseError::File(path.to_owned(), error))
}
