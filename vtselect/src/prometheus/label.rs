//! Metric labels and the sources of their values. Any attribute can be a label: `http_route` is the attribute
//! `http.route` of the resource or, failing that, of the span. For service calls, `client_http_route` and
//! `server_http_route` refer to the respective side, and `http_route` to the span that represents the call.

use super::genai::field_for_label;
use super::metric::SpanMetricFamily;
use crate::otlp_names::{otlp_kind_name, otlp_status_name};
use common_model::span::{SERVICE_NAME, SpanKind, StatusCode};
use common_plan::query::graph::{CallSide, ConnectionType};
use common_plan::query::{AttrLevel, Column, GroupKeyValue, SpanField};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The labels of a series.
pub(super) type SeriesLabels = BTreeMap<Arc<str>, String>;

const SERVICE_NAMESPACE_KEY: &str = "service.namespace";
const SERVICE_INSTANCE_KEY: &str = "service.instance.id";

/// The resource attributes that identify a host, in Tempo's order of preference.
const HOST_KEYS: [&str; 2] = ["k8s.node.name", "host.id"];
const HOST_LABEL: &str = "grafana_host_id";

const SIDE_PREFIXES: [(CallSide, &str); 2] = [(CallSide::Client, "client_"), (CallSide::Server, "server_")];

/// The source of a label's value.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum LabelSource {
    Client,
    Server,
    Connection,
    /// The side of a call that recorded no span.
    VirtualNode,
    /// The attribute level or key that stored bytes are attributed to: the value at this index of the group key.
    UsageKey(usize),
    /// Columns of a span.
    Columns {
        side: CallSide,
        columns: Vec<Column>,
        format: LabelValueFormat,
    },
}

/// How column values are converted to a label value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LabelValueFormat {
    /// The first non-empty value.
    First,
    Kind,
    Status,
    /// `OK`, `ERROR` or nothing, as in `otel.status_code`.
    ShortStatus,
    /// The first of `HOST_KEYS` that has a value.
    HostKey,
    /// All non-empty values, separated by slashes.
    Joined,
}

/// The columns of the stored attributes, keyed by the label name derived from them.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct AttributeLabels(BTreeMap<String, Vec<Column>>);

impl AttributeLabels {
    pub(super) fn new(keys: &BTreeSet<(AttrLevel, Arc<str>)>) -> Self {
        let mut labels: BTreeMap<String, Vec<Column>> = BTreeMap::new();
        // The set is sorted, so resource attributes come first.
        for (level, key) in keys.iter().filter(|(_, key)| !key.is_empty()) {
            let column = match level {
                AttrLevel::Resource => Column::resource(key.clone()),
                AttrLevel::Span => Column::span(key.clone()),
                AttrLevel::Scope => continue,
            };
            labels.entry(sanitize_name(key)).or_default().push(column);
        }
        Self(labels)
    }

    /// Returns the labels that these attributes add to the built-in labels of a metric family.
    pub(super) fn labels(&self, family: SpanMetricFamily) -> impl Iterator<Item = String> {
        let derived = self.0.iter().flat_map(move |(label, columns)| {
            let sides = SIDE_PREFIXES
                .into_iter()
                .filter(move |_| family == SpanMetricFamily::Calls);
            let prefixed = sides.map(move |(_, prefix)| format!("{prefix}{label}"));
            prefixed.chain(disambiguate_label(family, label, columns))
        });
        // PromQL label names cannot start with a digit.
        let is_valid_name = |label: &String| !label.starts_with(|first: char| first.is_ascii_digit());
        derived.filter(move |label| is_valid_name(label) && label_source(family, label, self).is_some())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, label: &str) -> bool {
        self.0.contains_key(label)
    }

    fn columns(&self, label: &str) -> Vec<Column> {
        self.0.get(label).cloned().unwrap_or_default()
    }
}

fn is_resource_attribute(column: &Column) -> bool {
    matches!(
        column,
        Column::Attr {
            level: AttrLevel::Resource,
            ..
        }
    )
}

/// Converts an attribute key, or a quoted name such as `"service.name"`, to a classic Prometheus name.
pub(super) fn sanitize_name(key: &str) -> String {
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    key.chars().map(sanitize).collect()
}

/// Returns the label name for attribute `columns` in a metric family. A name that collides with a predefined label is
/// prefixed with two underscores. Returns `None` if the label would only duplicate the predefined one.
fn disambiguate_label(family: SpanMetricFamily, label: &str, columns: &[Column]) -> Option<String> {
    match predefined_source(family, label) {
        None => Some(label.to_owned()),
        Some(LabelSource::Columns {
            columns: predefined, ..
        }) if columns.iter().all(|column| predefined.contains(column)) => None,
        Some(_) => Some(format!("__{label}")),
    }
}

fn span_source(columns: Vec<Column>, format: LabelValueFormat) -> LabelSource {
    let side = CallSide::Call;
    LabelSource::Columns { side, columns, format }
}

/// Returns the labels that every series of a metric family has.
pub(super) fn builtin_labels(family: SpanMetricFamily) -> &'static [&'static str] {
    match family {
        SpanMetricFamily::Spans => &["service", "span_name", "span_kind", "status_code"],
        SpanMetricFamily::CollectorSpans => &["service_name", "span_name", "span_kind", "status_code"],
        SpanMetricFamily::Calls => &["client", "server", "connection_type", "virtual_node"],
        SpanMetricFamily::Resources => &["job", "instance"],
        SpanMetricFamily::Hosts => &[HOST_LABEL, "host_source"],
        SpanMetricFamily::Usage => &["service"],
        SpanMetricFamily::UsageByKey => &["service", "level", "key"],
        SpanMetricFamily::GenAi(spans) => spans.builtin_labels(),
    }
}

/// Returns the built-in label that `label` stands for, unless an attribute has that name. The Collector's span metrics
/// processor had `operation`, and early versions of Tempo had `service` and `span_status` on a `duration_seconds` metric.
pub(super) fn aliased_label(family: SpanMetricFamily, label: &str) -> Option<&'static str> {
    match (family, label) {
        (SpanMetricFamily::CollectorSpans, "operation") => Some("span_name"),
        (SpanMetricFamily::CollectorSpans, "service") => Some("service_name"),
        (SpanMetricFamily::CollectorSpans | SpanMetricFamily::Spans, "span_status" | "otel_status_code") => {
            Some("status_code")
        }
        _ => None,
    }
}

/// Returns the source that a label has unless an attribute has its name. Queries may already use such an attribute, so
/// new labels belong here and not in [`predefined_source`].
pub(super) fn fallback_source(family: SpanMetricFamily, label: &str) -> Option<LabelSource> {
    let field = |field, format| Some(span_source(vec![Column::Field(field)], format));
    match (family, label) {
        (SpanMetricFamily::Calls | SpanMetricFamily::Resources | SpanMetricFamily::Hosts, _) => None,
        (SpanMetricFamily::Spans | SpanMetricFamily::CollectorSpans, "otel_status_code") => {
            field(SpanField::StatusCode, LabelValueFormat::ShortStatus)
        }
        (_, "span_instrumentation_scope_name") => field(SpanField::ScopeName, LabelValueFormat::First),
        (_, "span_instrumentation_scope_version") => field(SpanField::ScopeVersion, LabelValueFormat::First),
        _ => predefined_source(family, aliased_label(family, label)?),
    }
}

impl LabelSource {
    /// Returns all values if there is a fixed set of them. An empty value means that a series may lack the label.
    pub(super) fn possible_values(&self) -> Option<Vec<String>> {
        let owned = |values: &[&str]| values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>();
        match self {
            Self::Connection => Some(owned(&["", "database", "messaging_system", "virtual_node"])),
            Self::VirtualNode => Some(owned(&["", "client", "server"])),
            Self::Columns { format, .. } => {
                let last = match format {
                    LabelValueFormat::Kind => SpanKind::CONSUMER.0,
                    LabelValueFormat::Status | LabelValueFormat::ShortStatus => StatusCode::ERROR.0,
                    LabelValueFormat::HostKey => return Some(owned(&HOST_KEYS)),
                    LabelValueFormat::First | LabelValueFormat::Joined => return None,
                };
                let render = |number: i32| format.render(&[GroupKeyValue::Int(number.into())]);
                Some((0..=last).rev().map(render).collect())
            }
            Self::Client | Self::Server | Self::UsageKey(_) => None,
        }
    }
}

/// True if a group of spans with these labels gets a series.
pub(super) fn has_series(family: SpanMetricFamily, labels: &SeriesLabels) -> bool {
    match family {
        SpanMetricFamily::Resources => has_target_info(labels),
        SpanMetricFamily::Hosts => labels.contains_key(HOST_LABEL),
        _ => true,
    }
}

/// True if a resource with these labels gets a series. It needs an identifying label and at least one other label.
fn has_target_info(labels: &SeriesLabels) -> bool {
    let identifying = builtin_labels(SpanMetricFamily::Resources).iter();
    let identifying_count = identifying.filter(|label| labels.contains_key(**label)).count();
    identifying_count > 0 && labels.len() > identifying_count
}

/// Returns the source of a predefined label, that is, one that is not simply derived from an attribute's name.
pub(super) fn predefined_source(family: SpanMetricFamily, label: &str) -> Option<LabelSource> {
    let field = |field| vec![Column::Field(field)];
    Some(match (family, label) {
        (SpanMetricFamily::Calls, "client") => LabelSource::Client,
        (SpanMetricFamily::Calls, "server") => LabelSource::Server,
        (SpanMetricFamily::Calls, "connection_type") => LabelSource::Connection,
        (SpanMetricFamily::Calls, "virtual_node") => LabelSource::VirtualNode,
        (SpanMetricFamily::Calls, _) => return None,
        (_, "job") => span_source(
            vec![Column::resource(SERVICE_NAMESPACE_KEY), Column::service()],
            LabelValueFormat::Joined,
        ),
        (_, "instance") => span_source(vec![Column::resource(SERVICE_INSTANCE_KEY)], LabelValueFormat::First),
        (SpanMetricFamily::Hosts, HOST_LABEL) => {
            span_source(HOST_KEYS.map(Column::resource).into(), LabelValueFormat::First)
        }
        (SpanMetricFamily::Hosts, "host_source") => {
            span_source(HOST_KEYS.map(Column::resource).into(), LabelValueFormat::HostKey)
        }
        (SpanMetricFamily::Resources | SpanMetricFamily::Hosts, _) => return None,
        (SpanMetricFamily::UsageByKey, "level") => LabelSource::UsageKey(0),
        (SpanMetricFamily::UsageByKey, "key") => LabelSource::UsageKey(1),
        (SpanMetricFamily::Usage | SpanMetricFamily::UsageByKey, "service") => {
            span_source(vec![Column::service()], LabelValueFormat::First)
        }
        (SpanMetricFamily::Spans | SpanMetricFamily::GenAi(_), "service")
        | (SpanMetricFamily::CollectorSpans, "service_name") => {
            span_source(vec![Column::service()], LabelValueFormat::First)
        }
        (_, "span_name") => span_source(field(SpanField::Name), LabelValueFormat::First),
        (_, "span_kind") => span_source(field(SpanField::Kind), LabelValueFormat::Kind),
        (_, "status_code") => span_source(field(SpanField::StatusCode), LabelValueFormat::Status),
        (_, "status_message") => span_source(field(SpanField::StatusMessage), LabelValueFormat::First),
        (SpanMetricFamily::GenAi(_), label) => {
            span_source(vec![field_for_label(label)?.column()], LabelValueFormat::First)
        }
        _ => return None,
    })
}

/// True if [`AttributeLabels`] are needed to resolve the label.
pub(super) fn is_attribute(family: SpanMetricFamily, label: &str) -> bool {
    predefined_source(family, &sanitize_name(label)).is_none()
}

/// Resolves the source of a label's value. Returns `None` if no span has a value for it.
pub(super) fn label_source(family: SpanMetricFamily, label: &str, attributes: &AttributeLabels) -> Option<LabelSource> {
    let label = &*sanitize_name(label);
    let fallback = || fallback_source(family, label).filter(|_| !attributes.contains(label));
    if let Some(source) = predefined_source(family, label).or_else(fallback) {
        return Some(source);
    }
    let on_side = |(side, prefix): (CallSide, &str)| {
        let key = label.strip_prefix(prefix)?;
        (family == SpanMetricFamily::Calls && attributes.contains(key)).then_some((side, key))
    };
    // An attribute whose name collides with a predefined label has a prefix of two underscores.
    let unescaped = label
        .strip_prefix("__")
        .filter(|key| predefined_source(family, key).is_some() || fallback_source(family, key).is_some());
    let (side, key) = SIDE_PREFIXES
        .into_iter()
        .find_map(on_side)
        .unwrap_or((CallSide::Call, unescaped.unwrap_or(label)));
    let mut columns = attributes.columns(key);
    if family == SpanMetricFamily::Resources {
        let identifying = [SERVICE_NAME, SERVICE_NAMESPACE_KEY, SERVICE_INSTANCE_KEY].map(Column::resource);
        columns.retain(|column| is_resource_attribute(column) && !identifying.contains(column));
    }
    (!columns.is_empty()).then_some(LabelSource::Columns {
        side,
        columns,
        format: LabelValueFormat::First,
    })
}

impl LabelValueFormat {
    /// Converts the values of a span's columns to a label value. It is empty if there is none.
    pub(super) fn render(self, values: &[GroupKeyValue<'_>]) -> String {
        let mut strings = values
            .iter()
            .map(|value| key_to_string(*value))
            .filter(|text| !text.is_empty());
        let number = match values.first() {
            Some(GroupKeyValue::Int(number)) => i32::try_from(*number).unwrap_or_default(),
            _ => 0,
        };
        match self {
            Self::First => strings.next().unwrap_or_default(),
            Self::Joined => strings.collect::<Vec<_>>().join("/"),
            Self::Kind => otlp_kind_name(SpanKind(number)).to_owned(),
            Self::Status => otlp_status_name(StatusCode(number)).to_owned(),
            Self::ShortStatus => match StatusCode(number) {
                StatusCode::OK => "OK".to_owned(),
                StatusCode::ERROR => "ERROR".to_owned(),
                _ => String::new(),
            },
            Self::HostKey => {
                let found = HOST_KEYS
                    .into_iter()
                    .zip(values)
                    .find(|(_, value)| !key_to_string(**value).is_empty());
                found.map_or("", |(key, _)| key).to_owned()
            }
        }
    }
}

/// Converts a group key value to a string, which is empty if the value is missing.
pub(super) fn key_to_string(value: GroupKeyValue<'_>) -> String {
    match value {
        GroupKeyValue::Missing | GroupKeyValue::Text("") => String::new(),
        value => value.text().into_owned(),
    }
}

/// Returns the values of the `connection_type` and `virtual_node` labels. The latter is the side that recorded no span.
pub(super) fn connection_labels(connection: ConnectionType) -> (&'static str, &'static str) {
    match connection {
        ConnectionType::Direct => ("", ""),
        ConnectionType::Messaging | ConnectionType::Linked => ("messaging_system", ""),
        ConnectionType::Database => ("database", ""),
        ConnectionType::FromOutside => ("virtual_node", "client"),
        ConnectionType::ToOutside => ("virtual_node", "server"),
    }
}
