//! Labels of metrics, and where their values come from. Any attribute can be one: `http_route` is the attribute `http.route`, of the
//! resource or else of the span, and of calls `client_http_route` and `server_http_route` are those of either side.

use super::genai::field_of;
use super::metric::Family;
use common::query::graph::{Connection, Side};
use common::query::{AttrLevel, Column, KeyValue, SpanField};
use common::span::{SERVICE_NAME, SpanKind, StatusCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The labels of a series.
pub(super) type Labels = BTreeMap<Arc<str>, String>;

const NAMESPACE: &str = "service.namespace";
const INSTANCE: &str = "service.instance.id";

/// Where the value of a label comes from.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Origin {
    Client,
    Server,
    Connection,
    /// Which side recorded no span
    VirtualNode,
    /// What bytes hold: the value at this place of a key
    Part(usize),
    /// Columns of a span
    Columns {
        of: Side,
        columns: Vec<Column>,
        shown: Shown,
    },
}

/// How values of columns become a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shown {
    /// The first that there is
    First,
    Kind,
    Status,
    /// All, with slashes between them
    Joined,
}

/// The attributes that there are, by the labels that they make.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Attributes(BTreeMap<String, Vec<Column>>);

impl Attributes {
    pub(super) fn new(known: &BTreeSet<(AttrLevel, Arc<str>)>) -> Self {
        let mut labels: BTreeMap<String, Vec<Column>> = BTreeMap::new();
        // Resources come first.
        for (level, key) in known.iter().filter(|(_, key)| !key.is_empty()) {
            let column = match level {
                AttrLevel::Resource => Column::resource(key.clone()),
                AttrLevel::Span => Column::span(key.clone()),
                AttrLevel::Scope => continue,
            };
            labels.entry(label_of(key)).or_default().push(column);
        }
        Self(labels)
    }

    /// The labels that they make in the series of a family, beside those that it has by itself.
    pub(super) fn labels(&self, family: Family) -> impl Iterator<Item = String> {
        let made = self.0.iter().flat_map(move |(label, columns)| match family {
            Family::Calls => vec![format!("client_{label}"), format!("server_{label}")],
            _ => beside(family, label, columns).into_iter().collect(),
        });
        // PromQL has no names that begin with a digit.
        let is_name = |label: &String| !label.starts_with(|first: char| first.is_ascii_digit());
        made.filter(move |label| is_name(label) && origin(family, label, self).is_some())
    }

    fn columns(&self, label: &str) -> Vec<Column> {
        self.0.get(label).cloned().unwrap_or_default()
    }
}

fn is_of_resource(column: &Column) -> bool {
    matches!(
        column,
        Column::Attr {
            level: AttrLevel::Resource,
            ..
        }
    )
}

/// The label that a key makes.
fn label_of(key: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    key.chars().map(allowed).collect()
}

/// The label that attributes make beside those that a family has by itself: one of the same name gets two underscores. `None` where it
/// would say the same again.
fn beside(family: Family, label: &str, columns: &[Column]) -> Option<String> {
    match known(family, label) {
        None => Some(label.to_owned()),
        Some(Origin::Columns { columns: told, .. }) if columns.iter().all(|column| told.contains(column)) => None,
        Some(_) => Some(format!("__{label}")),
    }
}

fn of_span(columns: Vec<Column>, shown: Shown) -> Origin {
    let of = Side::Call;
    Origin::Columns { of, columns, shown }
}

/// Labels that each series of a family has.
pub(super) fn own_labels(family: Family) -> &'static [&'static str] {
    match family {
        Family::Spans => &["service", "span_name", "span_kind", "status_code"],
        Family::CollectorSpans => &["service_name", "span_name", "span_kind", "status_code"],
        Family::Calls => &["client", "server", "connection_type", "virtual_node"],
        Family::Resources => &["job", "instance"],
        Family::Usage => &["service"],
        Family::UsageByKey => &["service", "level", "key"],
        Family::GenAi(spans) => spans.own_labels(),
    }
}

/// Whether these labels of a resource make a series: they name it, and say something beyond that.
pub(super) fn tell_of_resource(labels: &Labels) -> bool {
    let own = own_labels(Family::Resources).iter();
    let names = own.filter(|label| labels.contains_key(**label)).count();
    names > 0 && labels.len() > names
}

/// Where a label's value comes from that is not made of an attribute by its name alone.
fn known(family: Family, label: &str) -> Option<Origin> {
    let field = |field| vec![Column::Field(field)];
    Some(match (family, label) {
        (Family::Calls, "client") => Origin::Client,
        (Family::Calls, "server") => Origin::Server,
        (Family::Calls, "connection_type") => Origin::Connection,
        (Family::Calls, "virtual_node") => Origin::VirtualNode,
        (Family::Calls, _) => return None,
        (_, "job") => of_span(vec![Column::resource(NAMESPACE), Column::service()], Shown::Joined),
        (_, "instance") => of_span(vec![Column::resource(INSTANCE)], Shown::First),
        (Family::Resources, _) => return None,
        (Family::UsageByKey, "level") => Origin::Part(0),
        (Family::UsageByKey, "key") => Origin::Part(1),
        (Family::Usage | Family::UsageByKey, "service") => of_span(vec![Column::service()], Shown::First),
        (Family::Spans | Family::GenAi(_), "service") | (Family::CollectorSpans, "service_name") => {
            of_span(vec![Column::service()], Shown::First)
        }
        (_, "span_name") => of_span(field(SpanField::Name), Shown::First),
        (_, "span_kind") => of_span(field(SpanField::Kind), Shown::Kind),
        (_, "status_code") => of_span(field(SpanField::StatusCode), Shown::Status),
        (_, "status_message") => of_span(field(SpanField::StatusMessage), Shown::First),
        (Family::GenAi(_), label) => of_span(vec![field_of(label)?.column()], Shown::First),
        _ => return None,
    })
}

/// Whether [`Attributes`] have to be known to tell where a label comes from.
pub(super) fn is_attribute(family: Family, label: &str) -> bool {
    known(family, label).is_none()
}

/// Where a label's value comes from; `None` where nothing has one.
pub(super) fn origin(family: Family, label: &str, attributes: &Attributes) -> Option<Origin> {
    if let Some(known) = known(family, label) {
        return Some(known);
    }
    let (of, key) = match family {
        Family::Calls => match (label.strip_prefix("client_"), label.strip_prefix("server_")) {
            (Some(key), _) => (Side::Client, key),
            (_, Some(key)) => (Side::Server, key),
            _ => return None,
        },
        // An attribute of the name of another label has two underscores before it.
        _ => match label.strip_prefix("__").filter(|key| known(family, key).is_some()) {
            Some(key) => (Side::Call, key),
            None => (Side::Call, label),
        },
    };
    let mut columns = attributes.columns(key);
    if family == Family::Resources {
        let told = [SERVICE_NAME, NAMESPACE, INSTANCE].map(Column::resource);
        columns.retain(|column| is_of_resource(column) && !told.contains(column));
    }
    (!columns.is_empty()).then_some(Origin::Columns {
        of,
        columns,
        shown: Shown::First,
    })
}

impl Shown {
    /// The text of the values of a span's columns; empty where there is none.
    pub(super) fn text(self, values: &[KeyValue<'_>]) -> String {
        let mut texts = values.iter().map(|value| plain(*value)).filter(|text| !text.is_empty());
        let number = match values.first() {
            Some(KeyValue::Int(number)) => i32::try_from(*number).unwrap_or_default(),
            _ => 0,
        };
        match self {
            Self::First => texts.next().unwrap_or_default(),
            Self::Joined => texts.collect::<Vec<_>>().join("/"),
            Self::Kind => kind_label(SpanKind(number)),
            Self::Status => status_label(StatusCode(number)).to_owned(),
        }
    }
}

/// The text of a value; empty where it has none.
pub(super) fn plain(value: KeyValue<'_>) -> String {
    match value {
        KeyValue::Nothing | KeyValue::Text("") => String::new(),
        value => value.text().into_owned(),
    }
}

pub(super) fn kind_label(kind: SpanKind) -> String {
    match kind.name() {
        "" => "SPAN_KIND_UNSPECIFIED".to_owned(),
        name => format!("SPAN_KIND_{}", name.to_ascii_uppercase()),
    }
}

pub(super) fn status_label(status: StatusCode) -> &'static str {
    match status {
        StatusCode::OK => "STATUS_CODE_OK",
        StatusCode::ERROR => "STATUS_CODE_ERROR",
        _ => "STATUS_CODE_UNSET",
    }
}

/// What is said of a call by its connection: its type, and which side recorded no span.
pub(super) fn connection_labels(connection: Connection) -> (&'static str, &'static str) {
    match connection {
        Connection::Direct => ("", ""),
        Connection::Messaging | Connection::Linked => ("messaging_system", ""),
        Connection::Database => ("database", ""),
        Connection::FromOutside => ("virtual_node", "client"),
        Connection::ToOutside => ("virtual_node", "server"),
    }
}
