//! References to span data in queries: scoped attributes and intrinsic fields.

use super::types::TraceQlType;
use common_plan::query::derived::DerivedField;
use std::sync::Arc;

/// A reference to an attribute or intrinsic field of a span or of its parent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TraceQlAttribute {
    pub on_parent: bool,
    pub name: AttributeName,
}

/// A scoped attribute key or an intrinsic field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AttributeName {
    Key(AttributeScope, Arc<str>),
    /// Includes the spelling used in the query, because some fields have two names.
    Intrinsic(IntrinsicField, &'static str),
}

/// The scope in which an attribute is looked up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttributeScope {
    /// The span, or else its resource.
    Any,
    Span,
    Resource,
    Event,
    Link,
    Instrumentation,
}

/// A built-in field, as opposed to an attribute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IntrinsicField {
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
    /// The time from the start of the span to an event.
    EventTime,
    LinkTraceId,
    LinkSpanId,
    InstrumentationName,
    InstrumentationVersion,
    GenAi(vtselect_genai::GenAiField),
    Derived(DerivedField),
}

/// The names of Tempo's intrinsic fields, sorted. Some fields have two names.
const INTRINSICS: [(&str, IntrinsicField); 29] = [
    ("duration", IntrinsicField::Duration),
    ("event:name", IntrinsicField::EventName),
    ("event:timeSinceStart", IntrinsicField::EventTime),
    ("instrumentation:name", IntrinsicField::InstrumentationName),
    ("instrumentation:version", IntrinsicField::InstrumentationVersion),
    ("kind", IntrinsicField::Kind),
    ("link:spanID", IntrinsicField::LinkSpanId),
    ("link:traceID", IntrinsicField::LinkTraceId),
    ("name", IntrinsicField::Name),
    ("nestedSetLeft", IntrinsicField::NestedSetLeft),
    ("nestedSetParent", IntrinsicField::NestedSetParent),
    ("nestedSetRight", IntrinsicField::NestedSetRight),
    ("rootName", IntrinsicField::RootName),
    ("rootServiceName", IntrinsicField::RootService),
    ("span:childCount", IntrinsicField::ChildCount),
    ("span:duration", IntrinsicField::Duration),
    ("span:id", IntrinsicField::SpanId),
    ("span:kind", IntrinsicField::Kind),
    ("span:name", IntrinsicField::Name),
    ("span:parentID", IntrinsicField::ParentId),
    ("span:status", IntrinsicField::Status),
    ("span:statusMessage", IntrinsicField::StatusMessage),
    ("status", IntrinsicField::Status),
    ("statusMessage", IntrinsicField::StatusMessage),
    ("trace:duration", IntrinsicField::TraceDuration),
    ("trace:id", IntrinsicField::TraceId),
    ("trace:rootName", IntrinsicField::RootName),
    ("trace:rootService", IntrinsicField::RootService),
    ("traceDuration", IntrinsicField::TraceDuration),
];

/// Returns all intrinsic names: Tempo's, the fields of GenAI spans and the derived fields.
fn intrinsics() -> impl Iterator<Item = (&'static str, IntrinsicField)> {
    let genai_fields = vtselect_genai::GenAiField::ALL.map(|field| (field.name(), IntrinsicField::GenAi(field)));
    let derived_fields = DerivedField::ALL.map(|field| (field.name(), IntrinsicField::Derived(field)));
    INTRINSICS.into_iter().chain(genai_fields).chain(derived_fields)
}

impl TraceQlAttribute {
    /// Returns a reference to an attribute of the span or its resource.
    pub fn unscoped(key: impl Into<Arc<str>>) -> Self {
        AttributeName::Key(AttributeScope::Any, key.into()).into()
    }

    /// Returns a reference to `resource.service.name`.
    pub fn service() -> Self {
        AttributeName::service().into()
    }

    /// Returns the intrinsic field called `word`, if there is one.
    pub fn intrinsic(word: &str) -> Option<Self> {
        AttributeName::intrinsic(word).map(Self::from)
    }

    /// Returns the key used in responses, which has no scope.
    pub fn key(&self) -> Arc<str> {
        let key = match &self.name {
            AttributeName::Key(_, key) => key.clone(),
            AttributeName::Intrinsic(_, text) => (*text).into(),
        };
        if self.on_parent {
            format!("parent.{key}").into()
        } else {
            key
        }
    }

    /// Returns true if both references can resolve to the same attribute of a span.
    pub fn may_alias(&self, other: &Self) -> bool {
        let is_same = match (&self.name, &other.name) {
            (AttributeName::Key(scope, key), AttributeName::Key(other_scope, other)) => {
                key == other && (scope == other_scope || [scope, other_scope].contains(&&AttributeScope::Any))
            }
            (AttributeName::Intrinsic(intrinsic, _), AttributeName::Intrinsic(other, _)) => intrinsic == other,
            _ => false,
        };
        is_same && self.on_parent == other.on_parent
    }

    /// Returns the type of the attribute's values, as far as it is statically known.
    pub fn static_type(&self) -> TraceQlType {
        match self.name {
            AttributeName::Key(..) => TraceQlType::Any,
            AttributeName::Intrinsic(intrinsic, _) => intrinsic.static_type(),
        }
    }
}

impl From<AttributeName> for TraceQlAttribute {
    fn from(name: AttributeName) -> Self {
        Self { on_parent: false, name }
    }
}

impl AttributeName {
    pub(super) fn intrinsic(word: &str) -> Option<Self> {
        let (text, intrinsic) = intrinsics().find(|(text, _)| *text == word)?;
        Some(Self::Intrinsic(intrinsic, text))
    }
}

impl AttributeScope {
    /// All scopes that have a name, with that name.
    pub const NAMED: [(&'static str, Self); 5] = [
        ("span", Self::Span),
        ("resource", Self::Resource),
        ("event", Self::Event),
        ("link", Self::Link),
        ("instrumentation", Self::Instrumentation),
    ];

    /// Returns the scope called `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        let found = Self::NAMED.iter().find(|(scope_name, _)| *scope_name == name);
        found.map(|(_, scope)| *scope)
    }

    /// Returns the name of the scope, which is empty for [`Self::Any`].
    pub fn name(self) -> &'static str {
        let found = Self::NAMED.iter().find(|(_, scope)| *scope == self);
        found.map_or("", |(name, _)| name)
    }
}

impl IntrinsicField {
    /// Returns the names that are suggested to users, sorted.
    pub fn suggested_names() -> impl Iterator<Item = &'static str> {
        let suggested = INTRINSICS.iter().filter(|(_, intrinsic)| intrinsic.is_suggested());
        suggested.map(|(text, _)| *text)
    }

    /// Returns true if Tempo suggests this field. It does not suggest fields that describe the tree structure of a
    /// trace.
    fn is_suggested(self) -> bool {
        !matches!(
            self,
            Self::NestedSetLeft | Self::NestedSetRight | Self::NestedSetParent | Self::ChildCount
        )
    }

    /// Returns the names of all fields.
    pub(super) fn names() -> impl Iterator<Item = &'static str> {
        intrinsics().map(|(text, _)| text)
    }

    /// Returns all names of the form `scope:...`.
    pub(super) fn names_in_scope(scope: &str) -> impl Iterator<Item = &'static str> {
        Self::names().filter(move |name| name.split_once(':').is_some_and(|(prefix, _)| prefix == scope))
    }

    fn static_type(self) -> TraceQlType {
        match self {
            Self::Duration | Self::TraceDuration | Self::EventTime => TraceQlType::Duration,
            Self::Status => TraceQlType::Status,
            Self::Kind => TraceQlType::Kind,
            Self::NestedSetLeft | Self::NestedSetRight | Self::NestedSetParent | Self::ChildCount => {
                TraceQlType::Number
            }
            Self::GenAi(field) if field.is_number() => TraceQlType::Number,
            _ => TraceQlType::Str,
        }
    }

    /// Returns true if a span can lack this field.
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
                | Self::Derived(_)
        )
    }
}
