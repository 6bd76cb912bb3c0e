//! `vtctl mask`: shows what a rules file would do to stored spans or to a string. The rules run locally and are never
//! sent to a node.

use super::argument_error::ArgumentError;
use super::connection::NodeHttpClient;
use super::output_help;
use super::requests::{self, NodeRequestError, percent_encode};
use super::tenant::TenantRef;
use clap::Subcommand;
use common_base::config::Period;
use common_mask::{MaskChange, MaskError, MaskHashKey, MaskRules};
use common_model::otlp::{decode, encode, json};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

const API_PATH: &str = "/select/jaeger/api/v3";
/// Number of spans per response.
const PAGE_SIZE: usize = 1_000;
/// Number of characters of an example before the first change, and in total.
const EXAMPLE_CONTEXT_CHARS: usize = 20;
const EXAMPLE_MAX_CHARS: usize = 70;

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum MaskAction {
    /// Show what the rules would change in stored spans. Changes nothing
    ///
    /// Reads the newest spans of each service. With users, it needs the "select" permission.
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
        #[arg(value_name = "NAME=VALUE", value_parser = parse_option, verbatim_doc_comment)]
        choices: Vec<MaskTrialOption>,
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
        choices.iter().find_map(|option| match option {
            MaskTrialOption::Tenant(tenant) => Some(tenant),
            _ => None,
        })
    }
}

/// A `NAME=VALUE` argument of `vtctl mask try`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MaskTrialOption {
    Last(Duration),
    Spans(usize),
    Service(String),
    Tenant(TenantRef),
    ShowFound,
    Key(PathBuf),
}

fn parse_option(text: &str) -> Result<MaskTrialOption, ArgumentError> {
    match text.split_once('=') {
        Some(("last", period)) => match Duration::from(period.parse::<Period>()?) {
            Duration::ZERO => Err(ArgumentError::invalid(
                "last",
                "must be a period greater than 0, such as 7d",
            )),
            period => Ok(MaskTrialOption::Last(period)),
        },
        Some(("spans", number)) => match number.parse::<usize>() {
            Ok(number @ 1..) => Ok(MaskTrialOption::Spans(number)),
            _ => Err(ArgumentError::invalid("spans", "must be a whole number greater than 0")),
        },
        Some(("service", name)) if !name.is_empty() => Ok(MaskTrialOption::Service(name.to_owned())),
        Some(("tenant", id)) => Ok(MaskTrialOption::Tenant(id.parse()?)),
        Some(("show", "found")) => Ok(MaskTrialOption::ShowFound),
        Some(("key", file)) => Ok(MaskTrialOption::Key(file.into())),
        _ => Err(ArgumentError::UnknownForm(
            "last=PERIOD, spans=N, service=NAME, tenant=TENANT, show=found or key=FILE",
        )),
    }
}

/// Error of `vtctl mask`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MaskTrialError {
    #[error(transparent)]
    Rules(#[from] MaskError),
    #[error("{0}. This command reads spans from a vtselect or vtsingle, and needs the \"select\" permission")]
    Request(#[from] NodeRequestError),
    #[error("cannot read the spans in the response: {0}")]
    InvalidResponse(Box<dyn Error + Send + Sync>),
    #[error("no span was found in the last {0}, so nothing was tried. Check last=, service= and tenant=")]
    NoSpans(humantime::FormattedDuration),
    #[error("the rules drop this attribute")]
    Dropped,
}

impl MaskTrialError {
    fn invalid_response(error: impl Error + Send + Sync + 'static) -> Self {
        Self::InvalidResponse(Box::new(error))
    }
}

/// Applies the rules to `input`, a line or a whole file, as the value of `attribute`.
pub(crate) fn mask_text(
    rules: &Path,
    attribute: &str,
    key: Option<&Path>,
    input: &str,
) -> Result<String, MaskTrialError> {
    let rules = MaskRules::read(rules, key.map(MaskHashKey::read).transpose()?)?;
    let text = input.trim_end_matches(['\r', '\n']);
    rules.mask_attribute(attribute, text).ok_or(MaskTrialError::Dropped)
}

/// Settings of a trial: which spans to read and how to show the examples.
struct MaskTrial<'a> {
    last: Duration,
    spans: usize,
    services: Vec<String>,
    shows_unmasked: bool,
    key: Option<&'a Path>,
}

/// Result of a trial.
#[derive(Serialize, Default)]
pub(crate) struct MaskTrialReport {
    services_read: usize,
    spans_read: u64,
    spans_changed: u64,
    rules: Vec<RuleMatches>,
    places: Vec<AttributeMatches>,
}

#[derive(Serialize)]
struct RuleMatches {
    rule: String,
    action: &'static str,
    found: u64,
}

#[derive(Serialize)]
struct AttributeMatches {
    rule: String,
    attribute: String,
    found: u64,
    trace_id: String,
    example: String,
}

/// Applies the rules to the newest spans of each service. The newest spans overall would all come from the busiest
/// service.
pub(crate) async fn try_on_spans(
    client: &NodeHttpClient,
    addrs: &[String],
    rules: &Path,
    options: &[MaskTrialOption],
) -> Result<MaskTrialReport, MaskTrialError> {
    let mut trial = MaskTrial::from_options(options);
    let key = trial.key.map(MaskHashKey::read).transpose()?;
    let rules = MaskRules::read(rules, key.or_else(MaskHashKey::random))?;
    if trial.services.is_empty() {
        trial.services = fetch_services(client, addrs).await?;
    }
    let mut outcome = MaskTrialReport::default();
    let mut matches = BTreeMap::new();
    for service in &trial.services {
        let mut remaining = trial.spans;
        let mut token = String::new();
        let search = trial.search_path(service);
        while remaining > 0 {
            let size = remaining.min(PAGE_SIZE);
            let path = format!("{search}&query.pagination.pageSize={size}&query.pagination.pageToken={token}");
            let (spans, next) = parse_page(&requests::get(client, addrs, &path).await?)?;
            outcome.services_read += usize::from(token.is_empty() && !spans.is_empty());
            for span in &spans {
                let changes = rules.changes(&encode::protobuf([span]));
                outcome.spans_read += 1;
                outcome.spans_changed += u64::from(!changes.is_empty());
                trial.record_changes(&rules, span, &changes, &mut matches);
            }
            (remaining, token) = next.map_or((0, String::new()), |next| (remaining - size, percent_encode(&next)));
        }
    }
    if outcome.spans_read == 0 {
        return Err(MaskTrialError::NoSpans(humantime::format_duration(trial.last)));
    }
    Ok(outcome.with_matches(&rules, matches.into_values().collect()))
}

impl MaskTrialReport {
    fn with_matches(self, rules: &MaskRules, places: Vec<AttributeMatches>) -> Self {
        let by_rule = rules.list().iter().map(|rule| RuleMatches {
            rule: rule.name.clone(),
            action: rule.action.name(),
            found: places.iter().filter(|it| it.rule == rule.name).map(|it| it.found).sum(),
        });
        Self {
            rules: by_rule.collect(),
            places,
            ..self
        }
    }
}

impl<'a> MaskTrial<'a> {
    fn from_options(options: &'a [MaskTrialOption]) -> Self {
        let mut trial = Self {
            last: Duration::from_hours(24),
            spans: 1_000,
            services: Vec::new(),
            shows_unmasked: false,
            key: None,
        };
        for option in options {
            match option {
                MaskTrialOption::Last(period) => trial.last = *period,
                MaskTrialOption::Spans(spans) => trial.spans = *spans,
                MaskTrialOption::Service(name) => trial.services.push(name.clone()),
                // Already set on the HTTP client.
                MaskTrialOption::Tenant(_) => {}
                MaskTrialOption::ShowFound => trial.shows_unmasked = true,
                MaskTrialOption::Key(file) => trial.key = Some(file),
            }
        }
        trial
    }

    /// Returns the search URL for a service. The range ends an hour from now, to allow for clock skew.
    fn search_path(&self, service: &str) -> String {
        let now = UnixNanos::now();
        let [first, last] = [
            now.saturating_sub(self.last),
            now.saturating_add(Duration::from_hours(1)),
        ]
        .map(|time| format_rfc3339(time.0.cast_signed()));
        let service = percent_encode(service);
        format!("{API_PATH}/spans?query.serviceName={service}&query.startTimeMin={first}&query.startTimeMax={last}")
    }

    fn record_changes(
        &self,
        rules: &MaskRules,
        span: &Span,
        changes: &[MaskChange],
        matches: &mut BTreeMap<(usize, String), AttributeMatches>,
    ) {
        for change in changes {
            for (rule_index, found) in change.rules.iter() {
                let first = || AttributeMatches {
                    rule: rules
                        .list()
                        .get(rule_index)
                        .map(|rule| rule.name.clone())
                        .unwrap_or_default(),
                    attribute: change.name.clone(),
                    found: 0,
                    trace_id: span.trace_id.to_string(),
                    example: example(change, self.shows_unmasked),
                };
                matches
                    .entry((rule_index, change.name.clone()))
                    .or_insert_with(first)
                    .found += found;
            }
        }
    }
}

async fn fetch_services(client: &NodeHttpClient, addrs: &[String]) -> Result<Vec<String>, MaskTrialError> {
    #[derive(Deserialize)]
    struct ServiceNamesReply {
        #[serde(default)]
        services: Vec<String>,
    }
    let response = requests::get(client, addrs, &format!("{API_PATH}/services")).await?;
    let listed: ServiceNamesReply = serde_json::from_str(&response).map_err(MaskTrialError::invalid_response)?;
    Ok(listed.services)
}

/// Parses a response into its spans and the token of the next page.
fn parse_page(response: &str) -> Result<(Vec<Span>, Option<String>), MaskTrialError> {
    #[derive(Deserialize)]
    struct SpanPageEnvelope {
        result: SpanPage,
    }
    #[derive(Deserialize)]
    struct SpanPage {
        spans: Box<RawValue>,
        #[serde(rename = "nextPageToken")]
        next: Option<String>,
    }
    let SpanPageEnvelope { result } = serde_json::from_str(response).map_err(MaskTrialError::invalid_response)?;
    let converted = json::to_protobuf(result.spans.get().as_bytes()).map_err(MaskTrialError::invalid_response)?;
    let spans = decode::spans(&converted.otlp).map_err(MaskTrialError::invalid_response)?;
    Ok((spans, result.next))
}

/// Returns an excerpt of a value around its first change.
fn example(change: &MaskChange, unmasked: bool) -> String {
    let value = match &change.after {
        _ if unmasked && !change.before.is_empty() => &change.before,
        Some(after) => after,
        None => return "(dropped)".to_owned(),
    };
    let after = change.after.as_deref().unwrap_or_default();
    let common_prefix = change.before.chars().zip(after.chars()).take_while(|(a, b)| a == b);
    let skipped = common_prefix.count().saturating_sub(EXAMPLE_CONTEXT_CHARS);
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    let part = String::from_iter(value.chars().skip(skipped).take(EXAMPLE_MAX_CHARS));
    format!(
        "{}{part}{}",
        dots(skipped > 0),
        dots(value.chars().count() > skipped + EXAMPLE_MAX_CHARS)
    )
}
