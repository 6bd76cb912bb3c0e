//! Builds the `vtctl` commands that finish an erasure in another deployment. The operator runs them with the
//! credentials of that deployment, so it still decides who may erase in it.

use super::deployment::SearchedDeployment;
use common_model::erasure::{ErasureList, ErasureTarget};
use vtselect_runner::http::UrlParams;

/// Linux limits one argument of a command to 128 KiB.
const TRACES_PER_COMMAND: usize = 3_000;
const SPANS_PER_COMMAND: usize = 1_000;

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

/// Returns the commands that erase the entries of `list`.
pub(super) fn commands_by_id(deployment: &SearchedDeployment, list: &ErasureList, reason: &str) -> Vec<String> {
    let arguments = list_arguments(list, reason);
    arguments.iter().map(|words| command(deployment, words)).collect()
}

/// Returns the command for a dry run with the filter of `form`.
pub(super) fn dry_run_command(deployment: &SearchedDeployment, form: &UrlParams) -> String {
    command(deployment, &filter_arguments(form))
}

fn command(deployment: &SearchedDeployment, arguments: &str) -> String {
    // This deployment does not know its own URL. Without any address, vtctl might reach a different one.
    let addr = deployment
        .url
        .as_deref()
        .map_or_else(|| "\"$SELECT\"".to_owned(), shell_quote);
    format!("vtctl --addr={addr} erase --tenant={} {arguments}", deployment.tenant)
}

fn list_arguments(list: &ErasureList, reason: &str) -> Vec<String> {
    let (what, entries_per_command) = match list.target() {
        ErasureTarget::Traces => ("traces", TRACES_PER_COMMAND),
        ErasureTarget::Spans => ("spans", SPANS_PER_COMMAND),
        ErasureTarget::Attribute { .. } => ("attribute", SPANS_PER_COMMAND),
    };
    let to_arguments = |part: &ErasureList| {
        let mut words = vec![what.to_owned(), format!("--ids={}", shell_quote(&part.to_ids()))];
        if !reason.is_empty() {
            words.push(format!("--reason={}", shell_quote(reason)));
        }
        words.push("--yes".to_owned());
        if let ErasureTarget::Attribute { level, key } = list.target() {
            words.push(format!("--level={}", level.name()));
            words.push(key_argument(key));
        }
        words.join(" ")
    };
    list.split(entries_per_command).iter().map(to_arguments).collect()
}

fn filter_arguments(form: &UrlParams) -> String {
    let mut words = vec![shell_quote(form.get("what").unwrap_or_default())];
    for (parameter, flag) in VTCTL_FLAGS {
        if let Some(value) = form.get(parameter).filter(|value| !value.is_empty()) {
            words.push(format!("--{flag}={}", shell_quote(value)));
        }
    }
    words.extend(form.get("key").map(key_argument));
    words.join(" ")
}

/// The result must be the last argument.
fn key_argument(key: &str) -> String {
    let separator = if key.starts_with('-') { "-- " } else { "" };
    format!("{separator}{}", shell_quote(key))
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
    use common_model::erasure::{AttributeOwner, ListedSpan};
    use common_model::ids::{SpanId, TenantId, TraceId};
    use common_model::span::SpanKind;

    #[test]
    fn values_become_neither_shell_syntax_nor_flags() {
        let form = UrlParams::parse(Some("what=attribute&key=-k&query=-name:o'$x&end=2026-12-20"));
        assert_eq!(
            filter_arguments(&form),
            r"attribute --logsql='-name:o'\''$x' --end=2026-12-20 -- -k"
        );
    }

    #[test]
    fn a_long_list_becomes_commands_that_fit_and_have_each_entry_once() {
        let attribute = ErasureTarget::Attribute {
            level: AttributeOwner::Event,
            key: "-k".to_owned(),
        };
        for (target, ending) in [
            (ErasureTarget::Traces, " --reason='$x' --yes"),
            (attribute, " --reason='$x' --yes --level=event -- -k"),
        ] {
            let mut list = ErasureList::new(TenantId(0), target);
            let span = ListedSpan::new(SpanId([1; 8]), SpanKind(i32::MIN), u64::MAX, 0, "get");
            (1..=3_001u128).for_each(|trace| list.add(TraceId(trace.to_be_bytes()), span));
            let mut ids = Vec::new();
            for arguments in list_arguments(&list, "$x") {
                assert!(arguments.len() < 120 << 10);
                let (_, part) = arguments.strip_suffix(ending).unwrap().split_once("--ids=").unwrap();
                ids.push(part.trim_matches('\'').to_owned());
            }
            assert_eq!(ids.join(","), list.to_ids());
        }
    }
}
