//! What queries ask of spans: attributes by scope, and intrinsic fields by their names.

use super::types::Type;
use crate::genai;
use std::sync::Arc;

/// Something that a span, or its parent, may have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attribute {
    pub of_parent: bool,
    pub name: Name,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Name {
    Key(Scope, Arc<str>),
    /// With the text that it was named by: some have two
    Intrinsic(Intrinsic, &'static str),
}

/// Where an attribute stands: TraceQL calls this a scope.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// In the span or else in its resource
    Any,
    Span,
    Resource,
    Event,
    Link,
    Instrumentation,
}

/// What is no attribute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Intrinsic {
    Duration,
    Name,
    Status,
    StatusMessage,
    Kind,
    RootName,
    RootService,
    TraceDuration,
    NestedSetLeft,
    NestedSetRight,
    NestedSetParent,
    TraceId,
    SpanId,
    ParentId,
    ChildCount,
    EventName,
    /// From the start of the span to an event
    EventTime,
    LinkTraceId,
    LinkSpanId,
    InstrumentationName,
    InstrumentationVersion,
    GenAi(genai::Field),
}

/// All names, sorted. Some fields have two.
const INTRINSICS: [(&str, Intrinsic); 29] = [
    ("duration", Intrinsic::Duration),
    ("event:name", Intrinsic::EventName),
    ("event:timeSinceStart", Intrinsic::EventTime),
    ("instrumentation:name", Intrinsic::InstrumentationName),
    ("instrumentation:version", Intrinsic::InstrumentationVersion),
    ("kind", Intrinsic::Kind),
    ("link:spanID", Intrinsic::LinkSpanId),
    ("link:traceID", Intrinsic::LinkTraceId),
    ("name", Intrinsic::Name),
    ("nestedSetLeft", Intrinsic::NestedSetLeft),
    ("nestedSetParent", Intrinsic::NestedSetParent),
    ("nestedSetRight", Intrinsic::NestedSetRight),
    ("rootName", Intrinsic::RootName),
    ("rootServiceName", Intrinsic::RootService),
    ("span:childCount", Intrinsic::ChildCount),
    ("span:duration", Intrinsic::Duration),
    ("span:id", Intrinsic::SpanId),
    ("span:kind", Intrinsic::Kind),
    ("span:name", Intrinsic::Name),
    ("span:parentID", Intrinsic::ParentId),
    ("span:status", Intrinsic::Status),
    ("span:statusMessage", Intrinsic::StatusMessage),
    ("status", Intrinsic::Status),
    ("statusMessage", Intrinsic::StatusMessage),
    ("trace:duration", Intrinsic::TraceDuration),
    ("trace:id", Intrinsic::TraceId),
    ("trace:rootName", Intrinsic::RootName),
    ("trace:rootService", Intrinsic::RootService),
    ("traceDuration", Intrinsic::TraceDuration),
];

/// All names: those of Tempo, and the fields of GenAI spans.
fn intrinsics() -> impl Iterator<Item = (&'static str, Intrinsic)> {
    let of_genai = genai::Field::ALL.map(|field| (field.name(), Intrinsic::GenAi(field)));
    INTRINSICS.into_iter().chain(of_genai)
}

impl Attribute {
    /// An attribute of the span or its resource.
    pub fn unscoped(key: impl Into<Arc<str>>) -> Self {
        Name::Key(Scope::Any, key.into()).into()
    }

    /// The name of the service.
    pub fn service() -> Self {
        Name::service().into()
    }

    /// What a word names, if it names an intrinsic field.
    pub fn intrinsic(word: &str) -> Option<Self> {
        Name::intrinsic(word).map(Self::from)
    }

    /// How answers name it: without its scope.
    pub fn key(&self) -> Arc<str> {
        let key = match &self.name {
            Name::Key(_, key) => key.clone(),
            Name::Intrinsic(_, text) => (*text).into(),
        };
        match self.of_parent {
            true => format!("parent.{key}").into(),
            false => key,
        }
    }

    /// Whether both may name the same of a span.
    pub fn may_be(&self, other: &Self) -> bool {
        let is_same = match (&self.name, &other.name) {
            (Name::Key(scope, key), Name::Key(of, other)) => {
                key == other && (scope == of || [scope, of].contains(&&Scope::Any))
            }
            (Name::Intrinsic(intrinsic, _), Name::Intrinsic(other, _)) => intrinsic == other,
            _ => false,
        };
        is_same && self.of_parent == other.of_parent
    }

    /// That of its values, as far as it is known.
    pub fn type_of(&self) -> Type {
        match self.name {
            Name::Key(..) => Type::Any,
            Name::Intrinsic(intrinsic, _) => intrinsic.type_of(),
        }
    }
}

impl From<Name> for Attribute {
    fn from(name: Name) -> Self {
        Self { of_parent: false, name }
    }
}

impl Name {
    pub(super) fn intrinsic(word: &str) -> Option<Self> {
        let (text, intrinsic) = intrinsics().find(|(text, _)| *text == word)?;
        Some(Self::Intrinsic(intrinsic, text))
    }
}

impl Scope {
    /// All that have a name, with it.
    pub const NAMED: [(&'static str, Self); 5] = [
        ("span", Self::Span),
        ("resource", Self::Resource),
        ("event", Self::Event),
        ("link", Self::Link),
        ("instrumentation", Self::Instrumentation),
    ];

    /// The scope of a name.
    pub fn named(name: &str) -> Option<Self> {
        let found = Self::NAMED.iter().find(|(known, _)| *known == name);
        found.map(|(_, scope)| *scope)
    }

    /// Its name; empty for [`Self::Any`].
    pub fn name(self) -> &'static str {
        let found = Self::NAMED.iter().find(|(_, scope)| *scope == self);
        found.map_or("", |(name, _)| name)
    }
}

impl Intrinsic {
    /// The names that are offered to people, sorted.
    pub fn offered() -> impl Iterator<Item = &'static str> {
        let offered = INTRINSICS.iter().filter(|(_, intrinsic)| intrinsic.is_offered());
        offered.map(|(text, _)| *text)
    }

    /// Whether it is among the names that Tempo suggests: those of places in a trace are not.
    fn is_offered(self) -> bool {
        !matches!(
            self,
            Self::NestedSetLeft | Self::NestedSetRight | Self::NestedSetParent | Self::ChildCount
        )
    }

    /// All names with this in front of a colon.
    pub(super) fn of_scope(scope: &str) -> impl Iterator<Item = &'static str> {
        let names = intrinsics().map(|(text, _)| text);
        names.filter(move |name| name.split_once(':').is_some_and(|(known, _)| known == scope))
    }

    fn type_of(self) -> Type {
        match self {
            Self::Duration | Self::TraceDuration | Self::EventTime => Type::Duration,
            Self::Status => Type::Status,
            Self::Kind => Type::Kind,
            Self::NestedSetLeft | Self::NestedSetRight | Self::NestedSetParent | Self::ChildCount => Type::Number,
            Self::GenAi(field) if field.is_number() => Type::Number,
            _ => Type::Text,
        }
    }

    /// Whether some spans have none.
    pub(super) fn may_be_missing(self) -> bool {
        matches!(
            self,
            Self::ParentId
                | Self::RootName
                | Self::RootService
                | Self::EventName
                | Self::EventTime
                | Self::LinkTraceId
                | Self::LinkSpanId
                | Self::GenAi(_)
        )
    }
}
