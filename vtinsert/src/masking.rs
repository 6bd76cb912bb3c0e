//! Integrates masking into the receivers: flags, the currently loaded rules, and their metrics. The rules themselves
//! are implemented in [`common_mask`].

use crate::error::InsertError;
use crate::report::IngestReport;
use clap::Args;
use common_base::reload::HotReloaded;
use common_mask::{MaskError, MaskHashKey, MaskMatchCounts, MaskRules};
use common_model::span::SERVICE_NAME;
use metrics::{Counter, counter, describe_counter};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Command-line flags for masking.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Masking")]
pub struct MaskConfig {
    /// TOML file with rules that mask, hash or drop secrets and personal data before spans are stored. Credentials in
    /// headers, URLs and connection strings are always masked, unless the file has the line builtin = "none". The line
    /// builtin = "all" also masks card numbers, email addresses, and secrets in all other values. The file is reloaded
    /// when it changes
    #[arg(long = "mask.config", value_name = "FILE")]
    pub mask_config: Option<PathBuf>,
    /// File with the secret key for hashing rules: a string of at least 16 characters, the same on all insert nodes.
    /// The file is reloaded when it changes
    #[arg(long = "mask.hashKeyFile", value_name = "FILE")]
    pub mask_hash_key_file: Option<PathBuf>,
}

impl MaskConfig {
    /// Loads the configured files, if any, and watches them. If a changed file cannot be loaded, the current rules stay
    /// in effect. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is invalid.
    pub fn load_masker(&self) -> io::Result<Option<HotReloaded<SpanMasker>>> {
        let (file, key) = match (self.mask_config.clone(), self.mask_hash_key_file.clone()) {
            (Some(file), key) => (file, key),
            (None, None) => return Ok(None),
            (None, Some(_)) => {
                return Err(io::Error::other(
                    "--mask.hashKeyFile has no effect without --mask.config",
                ));
            }
        };
        let files = [file.clone()].into_iter().chain(key.clone()).collect();
        let masker = HotReloaded::watch("masks", files, move || SpanMasker::load(&file, key.as_deref()));
        masker.map(Some).map_err(io::Error::other)
    }
}

/// Where the masking rules come from.
pub(crate) enum MaskerSource {
    File(HotReloaded<SpanMasker>),
    Default(Arc<SpanMasker>),
}

impl MaskerSource {
    pub(crate) fn new(file: Option<HotReloaded<SpanMasker>>) -> Self {
        match file {
            Some(file) => Self::File(file),
            None => Self::Default(Arc::new(SpanMasker::new(MaskRules::default()))),
        }
    }

    pub(crate) fn current(&self) -> Arc<SpanMasker> {
        match self {
            Self::File(file) => file.load_full(),
            Self::Default(masker) => masker.clone(),
        }
    }
}

/// The masking rules from one version of the file, with their metrics.
pub struct SpanMasker {
    rules: MaskRules,
    /// One counter per rule.
    counters: Vec<Counter>,
}

/// Opening and closing delimiters of values quoted in parser error messages. Values in double quotes may contain
/// escapes.
const QUOTED_VALUE_DELIMITERS: [(&str, char); 4] =
    [("integer `", '`'), ("point `", '`'), ("variant `", '`'), ("\"", '"')];

impl SpanMasker {
    fn load(file: &Path, key: Option<&Path>) -> Result<Self, MaskError> {
        let rules = MaskRules::read(file, key.map(MaskHashKey::read).transpose()?)?;
        let names: Vec<&str> = rules.list().iter().map(|rule| rule.name.as_str()).collect();
        tracing::info!(rules = names.join(", "), "masking spans");
        for warning in rules.warnings() {
            tracing::warn!("masking {warning}");
        }
        Ok(Self::new(rules))
    }

    pub(crate) fn new(rules: MaskRules) -> Self {
        describe_counter!(
            "vt_masked_total",
            "Values and substrings in stored spans that a masking rule has masked, hashed or dropped"
        );
        let counters = rules.list().iter().map(|rule| {
            let counter = counter!("vt_masked_total", "rule" => rule.name.clone(), "action" => rule.action.name());
            counter.increment(0);
            counter
        });
        Self {
            counters: counters.collect(),
            rules,
        }
    }

    pub(crate) fn rules(&self) -> &MaskRules {
        &self.rules
    }

    /// Adds the matches in a stored request to the metrics.
    pub(crate) fn record_matches(&self, matches: &MaskMatchCounts) {
        for (rule, count) in matches.iter() {
            if let Some(counter) = self.counters.get(rule) {
                counter.increment(count);
            }
        }
    }

    /// Removes sensitive values from a report, since it is logged and returned to the sender, which may also log it.
    pub(crate) fn redact_report(&self, report: &mut IngestReport) {
        report.skipped_fields.rewrite(|message| self.redact_message(message));
        let rejected_services = report.by_service.iter_mut().map(|(service, _)| service);
        for service in rejected_services.chain([&mut report.service]) {
            *service = self.rules.mask_attribute(SERVICE_NAME, service).unwrap_or_default();
        }
    }

    /// Removes sensitive values from an error message.
    pub(crate) fn redact_error(&self, error: InsertError) -> InsertError {
        match error {
            InsertError::BadRequest(message) => InsertError::BadRequest(self.redact_message(&message)),
            other => other,
        }
    }

    /// Removes quoted values, then applies the rules. The rules alone are not enough: a quoted value may be truncated
    /// in the middle of a secret, and its attribute key is unknown.
    fn redact_message(&self, message: &str) -> String {
        self.rules.mask_text(&strip_quoted_values(message))
    }
}

/// Removes the quoted values from a parser error message. Names of unknown fields are kept.
fn strip_quoted_values(message: &str) -> String {
    let mut out = String::new();
    let mut rest = message;
    while let Some(next) = rest.chars().next() {
        let quoted = QUOTED_VALUE_DELIMITERS.iter().find_map(|(open, close)| {
            let value = rest.strip_prefix(open)?;
            let (value, tail) = value.split_at(find_unescaped(value, *close)?);
            Some((*open, value, tail.split_at(1)))
        });
        if let Some((open, value, (close, tail))) = quoted {
            let replacement = if out.ends_with("unknown field ") { value } else { "…" };
            out.extend([open, replacement, close]);
            rest = tail;
        } else if out.ends_with("number ") && (next.is_ascii_digit() || next == '-') {
            out.push('…');
            rest = rest.trim_start_matches(|c: char| c.is_ascii_digit() || "+-.eE".contains(c));
        } else {
            out.push(next);
            rest = rest.split_at(next.len_utf8()).1;
        }
    }
    out
}

/// Returns the position of the first `close` that is not escaped by a backslash.
fn find_unescaped(text: &str, close: char) -> Option<usize> {
    let mut is_escaped = false;
    text.find(|c: char| {
        let is_end = c == close && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redaction_keeps_locations_and_removes_values() {
        for (message, redacted) in [
            (
                r#"spans[0].kind: expected a kind, got "a \"b\" \\"…"#,
                r#"spans[0].kind: expected a kind, got "…"…"#,
            ),
            (r#"span "é": got "x" at line 1"#, r#"span "…": got "…" at line 1"#),
            ("number -1.5e3 is out of range", "number … is out of range"),
            (
                "invalid type: integer `7`, expected `id`",
                "invalid type: integer `…`, expected `id`",
            ),
            (r#"unknown field "nam"; got "x""#, r#"unknown field "nam"; got "…""#),
            ("(replace them by \")", "(replace them by \")"),
        ] {
            assert_eq!(strip_quoted_values(message), redacted);
        }
    }
}
