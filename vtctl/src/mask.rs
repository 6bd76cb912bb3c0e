//! `vtctl mask`: shows what a file of rules would do, to stored spans or to a text. The rules run here; no node learns of them.

use super::ask::{self, AskError, escaped};
use super::connection::Caller;
use super::output_help;
use super::tenant::TenantRef;
use clap::Subcommand;
use common::config::Period;
use common::mask::{Change, HashKey, MaskError, Rules};
use common::otlp::{decode, encode, json};
use common::query::scalar::format_rfc3339;
use common::span::Span;
use common::time::UnixNanos;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const API: &str = "/select/jaeger/api/v3";
/// Spans in one answer.
const PAGE: usize = 1_000;
/// Characters of an example before the first change, and in all.
const BEFORE_CHANGE: usize = 20;
const EXAMPLE: usize = 70;

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum MaskAction {
    /// Show what the rules would change in stored spans. Changes nothing
    ///
    /// Reads the newest spans of each service.
    ///
    ///   vtctl mask try mask.toml
    ///   vtctl mask try mask.toml service=shop last=7d show=found
    #[command(verbatim_doc_comment, after_long_help = output_help::MASK_TRY)]
    Try {
        /// Rules file, as for --mask.config
        rules: PathBuf,
        /// Any of:
        ///   last=PERIOD    how far back spans are read. Default: 24h
        ///   spans=N        spans to read per service. Default: 1000
        ///   service=NAME   only this service; may be repeated
        ///   tenant=TENANT  tenant id such as 1:0, or tenant name
        ///   show=found     show the examples as they are stored, unmasked
        ///   key=FILE       hash key, as for --mask.hashKeyFile. Default: a random key
        #[arg(value_name = "NAME=VALUE", value_parser = choice, verbatim_doc_comment)]
        choices: Vec<Choice>,
    },
    /// Apply the rules to the standard input and print the result. Contacts no node
    ///
    /// With the nodes' hash key, this prints the hash to search for to find a person's spans:
    ///
    ///   echo ann@example.com | vtctl mask text mask.toml user.email mask.key
    #[command(verbatim_doc_comment)]
    Text {
        /// Rules file, as for --mask.config
        rules: PathBuf,
        /// Attribute key. The input is treated as its value
        attribute: String,
        /// Hash key file, as for --mask.hashKeyFile
        key_file: Option<PathBuf>,
    },
}

impl MaskAction {
    /// The first tenant among the arguments.
    pub(crate) fn tenant(&self) -> Option<&TenantRef> {
        let Self::Try { choices, .. } = self else {
            return None;
        };
        choices.iter().find_map(|choice| match choice {
            Choice::Tenant(tenant) => Some(tenant),
            _ => None,
        })
    }
}

/// An argument of `try`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Choice {
    Last(Duration),
    Spans(usize),
    Service(String),
    Tenant(TenantRef),
    ShowFound,
    Key(PathBuf),
}

fn choice(text: &str) -> Result<Choice, String> {
    match text.split_once('=') {
        Some(("last", period)) => match period.parse::<Period>().map(Duration::from) {
            Ok(Duration::ZERO) => Err("last must be a period greater than 0, such as 7d".to_owned()),
            read => read.map(Choice::Last).map_err(|error| error.to_string()),
        },
        Some(("spans", number)) => match number.parse::<usize>() {
            Ok(number @ 1..) => Ok(Choice::Spans(number)),
            _ => Err("spans must be a whole number greater than 0".to_owned()),
        },
        Some(("service", name)) if !name.is_empty() => Ok(Choice::Service(name.to_owned())),
        Some(("tenant", id)) => id
            .parse::<TenantRef>()
            .map(Choice::Tenant)
            .map_err(|error| error.to_string()),
        Some(("show", "found")) => Ok(Choice::ShowFound),
        Some(("key", file)) => Ok(Choice::Key(file.into())),
        _ => Err("expected last=PERIOD, spans=N, service=NAME, tenant=TENANT, show=found or key=FILE".to_owned()),
    }
}

/// Why the rules were not tried.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TrialError {
    #[error(transparent)]
    Rules(#[from] MaskError),
    #[error("{0}. This command reads spans from a vtselect or vtsingle, and needs the \"select\" permission")]
    Ask(#[from] AskError),
    #[error("cannot read the spans in the response: {0}")]
    Answer(String),
    #[error("no span was found in the last {0}, so nothing was tried. Check last=, service= and tenant=")]
    NoSpans(humantime::FormattedDuration),
    #[error("the rules drop this attribute")]
    Dropped,
}

/// What the rules make of a line, or of a file.
pub(crate) fn text(rules: &Path, attribute: &str, key: Option<&Path>, input: &str) -> Result<String, TrialError> {
    let rules = Rules::read(rules, key.map(HashKey::read).transpose()?)?;
    let text = input.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    rules.attribute(attribute, text).ok_or(TrialError::Dropped)
}

/// Which spans are read, and how they are shown.
struct Trial<'a> {
    last: Duration,
    spans: usize,
    services: Vec<String>,
    shows_found: bool,
    key: Option<&'a Path>,
}

/// What a trial has found.
#[derive(Serialize, Default)]
pub(crate) struct Outcome {
    services_read: usize,
    spans_read: u64,
    spans_changed: u64,
    rules: Vec<OfRule>,
    places: Vec<OfAttribute>,
}

#[derive(Serialize)]
struct OfRule {
    rule: String,
    action: &'static str,
    found: u64,
}

#[derive(Serialize)]
struct OfAttribute {
    rule: String,
    attribute: String,
    found: u64,
    trace_id: String,
    example: String,
}

/// Applies the rules to the newest spans of each service: the newest of all would be those of the busiest.
pub(crate) async fn try_on_spans(
    caller: &Caller,
    addrs: &[String],
    rules: &Path,
    choices: &[Choice],
) -> Result<Outcome, TrialError> {
    let mut trial = Trial::of(choices);
    let key = trial.key.map(HashKey::read).transpose()?;
    let rules = Rules::read(rules, key.or_else(HashKey::random))?;
    if trial.services.is_empty() {
        trial.services = services(caller, addrs).await?;
    }
    let (mut outcome, mut places) = (Outcome::default(), BTreeMap::new());
    for service in &trial.services {
        let (mut left, mut token, search) = (trial.spans, String::new(), trial.search(service));
        while left > 0 {
            let size = left.min(PAGE);
            let path = format!("{search}&query.pagination.pageSize={size}&query.pagination.pageToken={token}");
            let (spans, next) = page(&ask::ask(caller, addrs, &path).await?).map_err(TrialError::Answer)?;
            outcome.services_read += usize::from(token.is_empty() && !spans.is_empty());
            for span in &spans {
                let changes = rules.changes(&encode::protobuf([span]));
                outcome.spans_read += 1;
                outcome.spans_changed += u64::from(!changes.is_empty());
                trial.note(&rules, span, &changes, &mut places);
            }
            (left, token) = next.map_or((0, String::new()), |next| (left - size, escaped(&next)));
        }
    }
    if outcome.spans_read == 0 {
        return Err(TrialError::NoSpans(humantime::format_duration(trial.last)));
    }
    Ok(outcome.with(&rules, places.into_values().collect()))
}

impl Outcome {
    fn with(self, rules: &Rules, places: Vec<OfAttribute>) -> Self {
        let of_rules = rules.list().iter().map(|rule| OfRule {
            rule: rule.name.clone(),
            action: rule.action.name(),
            found: places.iter().filter(|it| it.rule == rule.name).map(|it| it.found).sum(),
        });
        Self {
            rules: of_rules.collect(),
            places,
            ..self
        }
    }
}

impl<'a> Trial<'a> {
    fn of(choices: &'a [Choice]) -> Self {
        let mut trial = Self {
            last: Duration::from_hours(24),
            spans: 1_000,
            services: Vec::new(),
            shows_found: false,
            key: None,
        };
        for choice in choices {
            match choice {
                Choice::Last(period) => trial.last = *period,
                Choice::Spans(spans) => trial.spans = *spans,
                Choice::Service(name) => trial.services.push(name.clone()),
                // The caller has it already.
                Choice::Tenant(_) => {}
                Choice::ShowFound => trial.shows_found = true,
                Choice::Key(file) => trial.key = Some(file),
            }
        }
        trial
    }

    /// Up to an hour from now: clocks differ.
    fn search(&self, service: &str) -> String {
        let now = UnixNanos::now();
        let [first, last] = [
            now.saturating_sub(self.last),
            now.saturating_add(Duration::from_hours(1)),
        ]
        .map(|time| format_rfc3339(time.0.cast_signed()));
        let service = escaped(service);
        format!("{API}/spans?query.serviceName={service}&query.startTimeMin={first}&query.startTimeMax={last}")
    }

    fn note(
        &self,
        rules: &Rules,
        span: &Span,
        changes: &[Change],
        places: &mut BTreeMap<(usize, String), OfAttribute>,
    ) {
        for change in changes {
            for (place, found) in change.rules.iter() {
                let first = || OfAttribute {
                    rule: rules
                        .list()
                        .get(place)
                        .map(|rule| rule.name.clone())
                        .unwrap_or_default(),
                    attribute: printable(change.name.chars()),
                    found: 0,
                    trace_id: span.trace_id.to_string(),
                    example: example(change, self.shows_found),
                };
                places.entry((place, change.name.clone())).or_insert_with(first).found += found;
            }
        }
    }
}

async fn services(caller: &Caller, addrs: &[String]) -> Result<Vec<String>, TrialError> {
    #[derive(Deserialize)]
    struct Listed {
        #[serde(default)]
        services: Vec<String>,
    }
    let answer = ask::ask(caller, addrs, &format!("{API}/services")).await?;
    let listed: Listed = serde_json::from_str(&answer).map_err(|error| TrialError::Answer(error.to_string()))?;
    Ok(listed.services)
}

/// The spans of an answer, and the token of the next one.
fn page(answer: &str) -> Result<(Vec<Span>, Option<String>), String> {
    #[derive(Deserialize)]
    struct Envelope {
        result: SpanPage,
    }
    #[derive(Deserialize)]
    struct SpanPage {
        spans: Box<RawValue>,
        #[serde(rename = "nextPageToken")]
        next: Option<String>,
    }
    let Envelope { result } = serde_json::from_str(answer).map_err(|error| error.to_string())?;
    let converted = json::to_protobuf(result.spans.get().as_bytes()).map_err(|error| error.to_string())?;
    let spans = decode::spans(&converted.otlp).map_err(|error| error.to_string())?;
    Ok((spans, result.next))
}

/// The part of a text around its first change.
fn example(change: &Change, as_found: bool) -> String {
    let shown = match &change.after {
        _ if as_found && !change.before.is_empty() => &change.before,
        Some(after) => after,
        None => return "(dropped)".to_owned(),
    };
    let after = change.after.as_deref().unwrap_or_default();
    let same = change.before.chars().zip(after.chars()).take_while(|(a, b)| a == b);
    let skipped = same.count().saturating_sub(BEFORE_CHANGE);
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    let part = printable(shown.chars().skip(skipped).take(EXAMPLE));
    format!(
        "{}{part}{}",
        dots(skipped > 0),
        dots(shown.chars().count() > skipped + EXAMPLE)
    )
}

/// Without what a terminal takes for a command, or for the end of a row.
fn printable(text: impl Iterator<Item = char>) -> String {
    text.map(|it| if it.is_control() { ' ' } else { it }).collect()
}
