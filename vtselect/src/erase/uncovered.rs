//! Reports the copies that an erasure does not reach: those in the archive, and those in other members.

use super::request::{ErasureCaller, ErasureParams};
use super::selection::{ErasureSelection, SelectionMode};
use super::{EraseApi, ErasureApiError};
use common_model::erasure::ErasureList;
use common_server::api::erasure::{ArchiveMatches, UncoveredCopies};
use std::sync::Arc;
use vtselect_runner::http::UrlParams;

/// The parameters of the API, with the flags of `vtctl erase` that set them.
const VTCTL_FLAGS: [(&str, &str); 7] = [
    ("q", "traceql"),
    ("query", "logsql"),
    ("trace_id", "trace"),
    ("start", "start"),
    ("end", "end"),
    ("level", "level"),
    ("reason", "reason"),
];

/// How a request has specified the data to erase.
pub(super) enum ErasureInput<'a> {
    Filter(&'a ErasureParams, &'a UrlParams),
    ExportedList(Arc<ErasureList>),
}

impl EraseApi {
    /// Never fails, because an archive that is down must not prevent an erasure.
    pub(super) async fn find_uncovered(&self, caller: &ErasureCaller, input: ErasureInput<'_>) -> UncoveredCopies {
        UncoveredCopies {
            archive: self.find_archive_matches(caller, &input).await,
            uncovered_members: self.runner.federation().remote_member_names(),
        }
    }

    async fn find_archive_matches(&self, caller: &ErasureCaller, input: &ErasureInput<'_>) -> Option<ArchiveMatches> {
        let archive = self.archiver.archive()?;
        let caller = ErasureCaller {
            archive: Some(archive.clone()),
            ..caller.clone()
        };
        let outcome = self.count_matches(&caller, input).await;
        let count = outcome.as_ref().ok().copied();
        let arguments = match input {
            ErasureInput::Filter(_, form) => filter_arguments(form, count),
            ErasureInput::ExportedList(_) => "reapply FILE --yes".to_owned(),
        };
        let addr = shell_quote(archive.url());
        let command = format!("vtctl --addr={addr} erase --tenant={} {arguments}", caller.tenant);
        Some(ArchiveMatches {
            count,
            error: outcome.err().map(|error| error.message),
            command: (count != Some(0)).then_some(command),
        })
    }

    async fn count_matches(&self, caller: &ErasureCaller, input: &ErasureInput<'_>) -> Result<u64, ErasureApiError> {
        let candidates = match input {
            ErasureInput::Filter(params, _) => Arc::new(self.find_matches(caller, params).await?),
            ErasureInput::ExportedList(list) => list.clone(),
        };
        let count = |selection: &ErasureSelection| Ok(selection.list.len() as u64);
        let (_, count) = self.select(caller, candidates, SelectionMode::CountOnly, count).await?;
        Ok(count)
    }
}

/// Returns the arguments of `vtctl erase` that repeat a form. Without `count`, they make a dry run.
fn filter_arguments(form: &UrlParams, count: Option<u64>) -> String {
    let mut words = vec![shell_quote(form.get("what").unwrap_or_default())];
    for (parameter, flag) in VTCTL_FLAGS {
        if let Some(value) = form.get(parameter).filter(|value| !value.is_empty()) {
            words.push(format!("--{flag}={}", shell_quote(value)));
        }
    }
    words.extend(count.map(|count| format!("--count={count} --yes")));
    if let Some(key) = form.get("key") {
        if key.starts_with('-') {
            words.push("--".to_owned());
        }
        words.push(shell_quote(key));
    }
    words.join(" ")
}

/// Returns `text` as one word of a POSIX shell.
fn shell_quote(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_.,:/".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_become_neither_shell_syntax_nor_flags() {
        let form = UrlParams::parse(Some("what=attribute&key=-k&query=-name:o'$x&end=2026-12-20"));
        assert_eq!(
            filter_arguments(&form, Some(2)),
            r"attribute --logsql='-name:o'\''$x' --end=2026-12-20 --count=2 --yes -- -k"
        );
    }
}
