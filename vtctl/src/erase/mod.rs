//! `vtctl erase`: counts the matches of a filter, submits an erasure request with that count, and polls the request
//! until it is done.

mod arguments;
mod responses;
mod uncovered;

pub(crate) use arguments::EraseArguments;

use super::connection::NodeHttpClient;
use super::escaped_output::print_status;
use super::requests::{self, NodeRequestError, percent_encode};
use super::tenant::TenantRef;
use arguments::{EraseAction, EraseSelection};
use common_model::erasure::{AttributeOwner, ErasureList, ErasureTarget, InvalidErasureList};
use common_server::api::erasure::{
    ErasureEstimate, ErasureProgressState, ErasureRequestsResponse, ErasureStatusResponse, NodeErasureStatus,
    UncoveredCopies,
};
use responses::{
    format_node, format_summary, is_failing, needs_takeover, waits_for_down_nodes, write_estimate, write_status,
};
use serde::de::DeserializeOwned;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const BASE_PATH: &str = "/select/erase";
/// A count runs two queries. An erasure request also sends the erasure list to all nodes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Interval at which the progress of an erasure request is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long polling may keep failing before the command gives up.
const MAX_POLL_OUTAGE: Duration = Duration::from_secs(60);
/// How long nodes may report errors before the command stops waiting for them.
const MAX_NODE_FAILURE: Duration = Duration::from_secs(30);
/// Number of list entries that fit into one request that is signed with the admin token.
const ENTRIES_PER_REQUEST: usize = 8_000;

/// Error of `vtctl erase`: the data was not erased, or only in part.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EraseCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("{0}\nNothing was changed. Run again with {1}.")]
    NotConfirmed(&'static str, String),
    #[error("{0}")]
    Other(String),
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error(transparent)]
    List(#[from] InvalidErasureList),
    #[error("unexpected response: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Runs one `vtctl erase` command.
pub(crate) struct EraseCommand<'a, W> {
    pub(crate) client: &'a NodeHttpClient,
    pub(crate) addrs: &'a [String],
    pub(crate) yes: bool,
    pub(crate) json: bool,
    pub(crate) out: &'a mut W,
}

impl<W: Write> EraseCommand<'_, W> {
    pub(crate) async fn run(mut self, arguments: &EraseArguments) -> Result<(), EraseCommandError> {
        let tenant = arguments.tenant.as_ref();
        match &arguments.action {
            EraseAction::Traces(selection) => self.erase(ErasureTarget::Traces, selection, tenant).await,
            EraseAction::Spans(selection) => self.erase(ErasureTarget::Spans, selection, tenant).await,
            EraseAction::Attribute {
                key,
                level,
                choice: selection,
            } => {
                // The parser has checked the name.
                let level = level.as_deref().and_then(AttributeOwner::from_name);
                let target = ErasureTarget::Attribute {
                    level: level.unwrap_or(AttributeOwner::Span),
                    key: key.clone(),
                };
                self.erase(target, selection, tenant).await
            }
            EraseAction::List => self.list().await,
            EraseAction::Show { number } => self.show(*number).await,
            EraseAction::Withdraw { number, allow_restore } => self.withdraw(*number, *allow_restore).await,
            EraseAction::Export { number, file } => write_new_file(file, &self.get(&format!("/{number}/list")).await?),
            EraseAction::Reapply { file } => {
                let text =
                    common_model::text::read(file).map_err(|error| EraseCommandError::File(file.clone(), error))?;
                let list = ErasureList::parse(text.as_bytes())?;
                if arguments.tenant.is_none() {
                    self.client.set_tenant(Some(TenantRef::Id(list.tenant())));
                }
                self.reapply(&list, None).await
            }
        }
    }

    async fn get(&self, path: &str) -> Result<String, EraseCommandError> {
        Ok(requests::get(self.client, self.addrs, &format!("{BASE_PATH}{path}")).await?)
    }

    async fn post(&self, path: &str, body: &str) -> Result<String, EraseCommandError> {
        let path = format!("{BASE_PATH}{path}");
        Ok(requests::post_to_first_reachable(self.client, self.addrs, (&path, body), REQUEST_TIMEOUT).await?)
    }

    fn print<T: DeserializeOwned>(
        &mut self,
        response: &str,
        write: fn(&mut W, &T) -> io::Result<()>,
    ) -> Result<T, EraseCommandError> {
        let parsed: T = serde_json::from_str(response)?;
        if self.json {
            writeln!(self.out, "{response}")?
        } else {
            write(self.out, &parsed)?
        }
        Ok(parsed)
    }

    async fn show(&mut self, number: u64) -> Result<(), EraseCommandError> {
        let response = self.get(&format!("/{number}")).await?;
        let path = format!("{BASE_PATH}/{number}/uncovered");
        let uncovered = match requests::get_with_timeout(self.client, self.addrs, &path, REQUEST_TIMEOUT).await {
            Ok(uncovered) => serde_json::from_str(&uncovered)?,
            // The request has ended.
            Err(NodeRequestError::Rejected { status: 404, .. }) => UncoveredCopies::default(),
            Err(error) => {
                print_status(&format!("Warning: other deployments were not checked: {error}"));
                UncoveredCopies::default()
            }
        };
        self.print_record(response, uncovered).map(drop)
    }

    fn print_record(
        &mut self,
        mut response: String,
        uncovered: UncoveredCopies,
    ) -> Result<ErasureStatusResponse, EraseCommandError> {
        if uncovered != UncoveredCopies::default() {
            let record: ErasureStatusResponse = serde_json::from_str(&response)?;
            response = serde_json::to_string(&ErasureStatusResponse { uncovered, ..record })?;
        }
        self.print(&response, write_status)
    }

    async fn list(&mut self) -> Result<(), EraseCommandError> {
        let response = self.get("").await?;
        let ErasureRequestsResponse { orders, .. } = serde_json::from_str(&response)?;
        if self.json {
            writeln!(self.out, "{response}")?;
        } else if orders.is_empty() {
            writeln!(self.out, "This tenant has no erasure requests.")?;
        } else {
            for record in &orders {
                writeln!(self.out, "{}", format_summary(record))?;
            }
        }
        Ok(())
    }

    async fn erase(
        &mut self,
        target: ErasureTarget,
        selection: &EraseSelection,
        tenant: Option<&TenantRef>,
    ) -> Result<(), EraseCommandError> {
        let Some(ids) = &selection.filter.ids else {
            return self.erase_by_filter(encode_form(selection, &target)?, selection).await;
        };
        let Some(TenantRef::Id(tenant)) = tenant else {
            return Err(EraseCommandError::Other(
                "--ids needs a tenant id, such as --tenant 0:0".to_owned(),
            ));
        };
        let list = ErasureList::from_ids(*tenant, target, ids).ok_or_else(|| {
            EraseCommandError::Other("--ids is invalid: copy the whole command that the erasure printed".to_owned())
        })?;
        self.reapply(&list, selection.reason.as_deref()).await
    }

    async fn erase_by_filter(&mut self, form: String, selection: &EraseSelection) -> Result<(), EraseCommandError> {
        let response = self.post("/count", &form).await?;
        let ErasureEstimate { counts, list, .. } = serde_json::from_str(&response)?;
        let count = counts.count;
        let is_empty = count == 0 && counts.entries == 0;
        if !self.yes || selection.count != Some(count) || is_empty {
            self.print(&response, write_estimate)?;
            return match selection.count {
                None | Some(0) if count == 0 => Ok(()),
                Some(given) if given != count => Err(EraseCommandError::Other(format!(
                    "the count is now {count}, not {given}. Nothing was changed"
                ))),
                _ => Err(EraseCommandError::NotConfirmed(
                    "Erased data cannot be restored. To keep a copy, add --save FILE.",
                    format!("--count {count} --yes"),
                )),
            };
        }
        if let Some(file) = &selection.save {
            write_new_file(file, &self.post("/spans", &form).await?)?;
        }
        // Includes the hash of the counted list, so that nothing is erased that was not saved.
        let accepted = self.post("", &format!("{form}&count={count}&list={list}")).await?;
        self.wait_for_completion(accepted).await
    }

    /// Prints the progress of each node until the erasure request is done. Fails if that needs an operator.
    async fn wait_for_completion(&mut self, mut response: String) -> Result<(), EraseCommandError> {
        let mut record: ErasureStatusResponse = serde_json::from_str(&response)?;
        let number = record.number;
        // Only the response to the submission has this.
        let uncovered = std::mem::take(&mut record.uncovered);
        print_status(&format!(
            "Erasure request {number} was accepted. It continues if you stop vtctl: check it with `vtctl erase show {number}` and the same --tenant."
        ));
        let mut printed = Vec::new();
        let mut last_response_at = Instant::now();
        let mut last_progress_at = Instant::now();
        while record.state != ErasureProgressState::Done && !needs_takeover(&record) && !waits_for_down_nodes(&record) {
            if !is_failing(&record) {
                last_progress_at = Instant::now();
            } else if last_progress_at.elapsed() >= MAX_NODE_FAILURE {
                break;
            }
            let lines: Vec<String> = record
                .nodes
                .iter()
                .map(|node| format!("  {}", format_node(node)))
                .collect();
            lines
                .iter()
                .filter(|line| !printed.contains(*line))
                .for_each(|line| print_status(line));
            printed = lines;
            sleep(POLL_INTERVAL).await;
            match self.get(&format!("/{number}")).await {
                Ok(next) => (record, response, last_response_at) = (serde_json::from_str(&next)?, next, Instant::now()),
                Err(error) if last_response_at.elapsed() >= MAX_POLL_OUTAGE => return Err(error),
                Err(_) => {}
            }
        }
        let record = self.print_record(response, uncovered)?;
        let is_incomplete =
            |node: &&NodeErasureStatus| node.error.is_some() || node.state != ErasureProgressState::Done;
        match record.nodes.iter().find(is_incomplete) {
            Some(node) => Err(EraseCommandError::Other(format!(
                "the erasure is incomplete on {}",
                format_node(node)
            ))),
            None => Ok(()),
        }
    }

    async fn withdraw(&mut self, number: u64, allow_restore: bool) -> Result<(), EraseCommandError> {
        if !self.yes {
            self.show(number).await?;
            let effect = if allow_restore {
                "These spans will be stored again if they are sent again, and restoring an older backup or snapshot \
                 will bring them back."
            } else {
                "These spans will be stored again if they are sent again. The nodes will delete the request's list of \
                 ids. Its copies in snapshots and the backup location stay, so restores still apply it, unless you add \
                 --allow-restore."
            };
            return Err(EraseCommandError::NotConfirmed(effect, "--yes".to_owned()));
        }
        let form = if allow_restore { "allow_restore=true" } else { "" };
        let response = self.post(&format!("/{number}/withdraw"), form).await?;
        self.print(&response, write_status).map(drop)
    }

    async fn reapply(&mut self, list: &ErasureList, reason: Option<&str>) -> Result<(), EraseCommandError> {
        if !self.yes {
            let entries = list.len();
            let traces = list.traces().len();
            let tenant = list.tenant();
            print_status(&format!(
                "The list has {entries} entries for {traces} traces of tenant {tenant}."
            ));
            return Err(EraseCommandError::NotConfirmed(
                "The listed data will be erased.",
                "--yes".to_owned(),
            ));
        }
        // Submit all parts before waiting, so that nodes can process them in one erasure pass.
        let mut submitted = Vec::new();
        for part in list.split(ENTRIES_PER_REQUEST) {
            submitted.push(self.post("/again", &part.to_text_with_reason(reason)).await?);
        }
        for response in submitted {
            self.wait_for_completion(response).await?;
        }
        Ok(())
    }
}

fn encode_form(selection: &EraseSelection, target: &ErasureTarget) -> Result<String, io::Error> {
    let target = match target {
        ErasureTarget::Traces => vec![("what", Some("traces"))],
        ErasureTarget::Spans => vec![("what", Some("spans"))],
        ErasureTarget::Attribute { level, key } => vec![
            ("what", Some("attribute")),
            ("key", Some(key.as_str())),
            ("level", Some(level.name())),
        ],
    };
    let filter = &selection.filter;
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
        let mut text = match text {
            "-" => common_model::text::read_stdin()?.trim().to_owned(),
            text => text.to_owned(),
        };
        if name == "trace_id" {
            text = join_trace_ids(&text);
        }
        pairs.push(format!("{name}={}", percent_encode(&text)));
    }
    let bounds = [
        ("start", &selection.start),
        ("end", &selection.end),
        ("reason", &selection.reason),
    ];
    let others = bounds
        .map(|(name, text)| (name, text.as_deref()))
        .into_iter()
        .chain(target);
    for (name, text) in others.filter_map(|(name, text)| Some((name, text?))) {
        // Probably an unset variable in a script. Ignoring the bound would erase more than intended.
        if text.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name} is empty")));
        }
        pairs.push(format!("{name}={}", percent_encode(text)));
    }
    Ok(pairs.join("&"))
}

/// Converts ids on several lines to the comma-separated list that nodes expect. An empty entry between
/// commas stays, so that the node rejects it: it is probably an unset variable in a script.
fn join_trace_ids(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.collect();
    // A list with commas may also be wrapped, before or after a comma.
    lines
        .join("\n")
        .replace(",\n", ",")
        .replace("\n,", ",")
        .replace('\n', ",")
}

/// Creates a file that only its owner can access, and syncs it before anything is erased. Never overwrites a file,
/// which may be the only copy of other erased spans.
fn write_new_file(path: &Path, text: &str) -> Result<(), EraseCommandError> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write().map_err(|error| EraseCommandError::File(path.to_owned(), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_ids_may_be_on_separate_lines() {
        for text in ["a,b,c", "a\nb\nc\n", "a\r\n\r\n b \r\nc", "a,\nb,c", "a\n,b\nc"] {
            assert_eq!(join_trace_ids(text), "a,b,c", "{text:?}");
        }
        assert_eq!(join_trace_ids("a,,b,"), "a,,b,");
    }
}
