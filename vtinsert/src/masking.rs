//! Masking as the receivers use it: its flags, the rules as their file has them now, and what they count. What a rule does is a matter
//! of [`common::mask`].

use crate::error::InsertError;
use crate::report::Report;
use clap::Args;
use common::mask::{HashKey, MaskError, Rules, Tally};
use common::reload::Reloaded;
use common::span::SERVICE_NAME;
use metrics::{Counter, counter, describe_counter};
use std::io;
use std::path::{Path, PathBuf};

/// Flags of masking.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Masking")]
pub struct MaskConfig {
    /// TOML file with rules that mask, hash or drop secrets and personal data before spans are stored. The line builtin
    /// = "all" masks card numbers, email addresses, bearer tokens, private keys and passwords in URLs. The file is
    /// reloaded when it changes
    #[arg(long = "mask.config", value_name = "FILE")]
    pub mask_config: Option<PathBuf>,
    /// File with the secret key for hashing rules: a string of at least 16 characters, the same on all insert nodes.
    /// The file is reloaded when it changes
    #[arg(long = "mask.hashKeyFile", value_name = "FILE")]
    pub mask_hash_key_file: Option<PathBuf>,
}

impl MaskConfig {
    /// Reads the files, if they are given. A change that cannot be read leaves the rules as they are. To be called within a runtime.
    ///
    /// # Errors
    /// When a file cannot be read, or something in it is wrong.
    pub fn masks(&self) -> io::Result<Option<Reloaded<Masks>>> {
        let (file, key) = match (self.mask_config.clone(), self.mask_hash_key_file.clone()) {
            (Some(file), key) => (file, key),
            (None, None) => return Ok(None),
            (None, Some(_)) => {
                return Err(io::Error::other(
                    "--mask.hashKeyFile has no effect without --mask.config",
                ));
            }
        };
        describe_counter!(
            "vt_masked_total",
            "Values and substrings in stored spans that a rule of --mask.config has masked, hashed or dropped"
        );
        let files = [file.clone()].into_iter().chain(key.clone()).collect();
        let masks = Reloaded::watch("masks", files, move || Masks::read(&file, key.as_deref()));
        masks.map(Some).map_err(io::Error::other)
    }
}

/// The rules of one version of the file.
pub struct Masks {
    rules: Rules,
    /// One for each rule
    counters: Vec<Counter>,
}

/// What stands before and behind a value that a parser's message cites. Those in double quotes may have escapes.
const CITATIONS: [(&str, char); 4] = [("integer `", '`'), ("point `", '`'), ("variant `", '`'), ("\"", '"')];

impl Masks {
    fn read(file: &Path, key: Option<&Path>) -> Result<Self, MaskError> {
        let rules = Rules::read(file, key.map(HashKey::read).transpose()?)?;
        let names: Vec<&str> = rules.list().iter().map(|rule| rule.name.as_str()).collect();
        tracing::info!(rules = names.join(", "), "masking spans");
        let counters = rules.list().iter().map(|rule| {
            let counter = counter!("vt_masked_total", "rule" => rule.name.clone(), "action" => rule.action.name());
            counter.increment(0);
            counter
        });
        Ok(Self {
            counters: counters.collect(),
            rules,
        })
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Counts what was found in a request that is stored.
    pub(crate) fn count(&self, tally: &Tally) {
        for (rule, times) in tally.iter() {
            if let Some(counter) = self.counters.get(rule) {
                counter.increment(times);
            }
        }
    }

    /// Makes a report fit for the log and for the sender, who may log it.
    pub(crate) fn clean_report(&self, report: &mut Report) {
        report.left_out.rewrite(|message| self.cleaned(message));
        report.service = self.rules.attribute(SERVICE_NAME, &report.service).unwrap_or_default();
    }

    /// The same of an error.
    pub(crate) fn clean_error(&self, error: InsertError) -> InsertError {
        match error {
            InsertError::BadRequest(message) => InsertError::BadRequest(self.cleaned(&message)),
            other => other,
        }
    }

    /// The rules alone would not do: a cited value may be cut in the middle of a secret, and its attribute is not known.
    fn cleaned(&self, message: &str) -> String {
        self.rules.message(&without_values(message))
    }
}

/// A parser's message without the values that it cites. The names of unknown fields stay.
fn without_values(message: &str) -> String {
    let (mut out, mut rest) = (String::new(), message);
    while let Some(next) = rest.chars().next() {
        let cited = CITATIONS.iter().find_map(|(open, close)| {
            let value = rest.strip_prefix(open)?;
            let (value, behind) = value.split_at(end_of(value, *close)?);
            Some((*open, value, behind.split_at(1)))
        });
        if let Some((open, value, (close, behind))) = cited {
            let shown = if out.ends_with("unknown field ") { value } else { "…" };
            out.extend([open, shown, close]);
            rest = behind;
        } else if out.ends_with("number ") && (next.is_ascii_digit() || next == '-') {
            out.push('…');
            rest = rest.trim_start_matches(|it: char| it.is_ascii_digit() || "+-.eE".contains(it));
        } else {
            out.push(next);
            rest = rest.split_at(next.len_utf8()).1;
        }
    }
    out
}

/// Where `close` stands that no backslash escapes.
fn end_of(text: &str, close: char) -> Option<usize> {
    let mut is_escaped = false;
    text.find(|it: char| {
        let is_end = it == close && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        is_end
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_places_and_lose_their_values() {
        for (message, cleaned) in [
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
            assert_eq!(without_values(message), cleaned);
        }
    }
}
