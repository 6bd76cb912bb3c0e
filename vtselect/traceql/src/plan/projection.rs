//! Determines the span attributes that a search returns: all those that the query refers to. If a structural operator
//! returns only the spans of one side, the attributes that the other side selects are attached to those spans.

use super::field::{compile_attribute, compile_condition};
use crate::TraceQlType;
use crate::ast::{FieldExpr, LinkedSides, SpansetExpr, SpansetOp, SpansetScalarExpr, TraceQlAggregate, TraceQlStage};
use crate::attribute::{AttributeName, IntrinsicField, TraceQlAttribute};
use common_plan::query::traces::{RelationMode, SpanRelation};
use common_plan::query::{SpanExpr, SpanFilter};
use std::sync::Arc;

/// An attribute that is returned for each span.
#[derive(Clone, PartialEq, Debug)]
pub struct ProjectedAttribute {
    pub key: Arc<str>,
    pub value: SpanExpr,
    pub value_type: TraceQlType,
}

/// Returns all attributes that `stages` refer to, without duplicates.
pub(super) fn collect_attributes(stages: &[TraceQlStage]) -> Vec<ProjectedAttribute> {
    let mut collector = ProjectionCollector::default();
    collector.visit_stages(stages);
    collector.attributes
}

/// Returns true if the attribute already has a dedicated field in every trace or span of the response.
fn has_dedicated_field(attribute: &TraceQlAttribute) -> bool {
    use IntrinsicField::{Duration, RootName, RootService, SpanId, TraceDuration, TraceId};
    let AttributeName::Intrinsic(intrinsic, _) = attribute.name else {
        return false;
    };
    match intrinsic {
        RootName | RootService | TraceDuration | TraceId => true,
        Duration | IntrinsicField::Name | SpanId => !attribute.on_parent,
        _ => false,
    }
}

#[derive(Default)]
struct ProjectionCollector {
    attributes: Vec<ProjectedAttribute>,
    /// The enclosing structural operators, innermost last: the relation of the returned spans to the side being
    /// visited, and the filter of that side.
    related: Vec<(SpanRelation, SpanFilter)>,
}

impl ProjectionCollector {
    fn add(&mut self, attribute: &TraceQlAttribute) {
        if !has_dedicated_field(attribute) {
            self.insert(attribute.key(), compile_attribute(attribute), attribute);
        }
    }

    fn insert(&mut self, key: Arc<str>, value: SpanExpr, attribute: &TraceQlAttribute) {
        let value_type = attribute.static_type();
        let projected = ProjectedAttribute { key, value, value_type };
        if !self.attributes.contains(&projected) {
            self.attributes.push(projected);
        }
    }

    fn add_selected(&mut self, attribute: &TraceQlAttribute) {
        if self.related.is_empty() {
            return self.add(attribute);
        }
        let mut key = attribute.key().to_string();
        let mut value = compile_attribute(attribute);
        for (relation, side_filter) in self.related.iter().rev() {
            key = format!("{}.{key}", left_side_name(*relation));
            value = SpanExpr::Related(*relation, Box::new((side_filter.clone(), value)));
        }
        self.insert(key.into(), value, attribute);
    }

    fn visit_stages(&mut self, stages: &[TraceQlStage]) {
        for stage in stages {
            match stage {
                TraceQlStage::Spans(spans) => self.visit_spanset(spans),
                TraceQlStage::ScalarFilter(left, _, right) => {
                    [left, right].into_iter().for_each(|side| self.visit_scalar(side))
                }
                TraceQlStage::GroupBy(by) => self.visit_field(by),
                TraceQlStage::Coalesce => {}
                TraceQlStage::Select(attributes) => {
                    attributes.iter().for_each(|attribute| self.add_selected(attribute))
                }
            }
        }
    }

    fn visit_spanset(&mut self, spans: &SpansetExpr) {
        match spans {
            SpansetExpr::Filter(field) => self.visit_field(field),
            SpansetExpr::Combined(op, sides) => {
                if let SpansetOp::Structural(op, RelationMode::Related) = op {
                    self.related.push((*op, spanset_filter(&sides.0)));
                    self.visit_spanset(&sides.0);
                    self.related.pop();
                } else {
                    self.visit_spanset(&sides.0);
                }
                self.visit_spanset(&sides.1);
            }
            SpansetExpr::Pipeline(stages) => self.visit_stages(stages),
            SpansetExpr::ResolvedLink(spans, _) => self.visit_spanset(spans),
        }
    }

    fn visit_scalar(&mut self, scalar: &SpansetScalarExpr) {
        match scalar {
            SpansetScalarExpr::Value(_) | SpansetScalarExpr::Aggregate(TraceQlAggregate::Count) => {}
            SpansetScalarExpr::Aggregate(TraceQlAggregate::Field(_, field)) => self.visit_field(field),
            SpansetScalarExpr::Arithmetic(_, sides) => {
                self.visit_scalar(&sides.0);
                self.visit_scalar(&sides.1);
            }
            SpansetScalarExpr::Pipeline(stages, inner) => {
                self.visit_stages(stages);
                self.visit_scalar(inner);
            }
        }
    }

    fn visit_field(&mut self, field: &FieldExpr) {
        field.for_each_attribute(&mut |attribute| self.add(attribute));
    }
}

/// Returns the name of a left-side span from the point of view of a right-side span.
fn left_side_name(relation: SpanRelation) -> &'static str {
    match relation {
        SpanRelation::Child => "parent",
        SpanRelation::Parent => "child",
        SpanRelation::Descendant => "ancestor",
        SpanRelation::Ancestor => "descendant",
        SpanRelation::Sibling => "sibling",
    }
}

/// Returns a filter that all spans of `side` match.
fn spanset_filter(side: &SpansetExpr) -> SpanFilter {
    match side {
        SpansetExpr::Filter(field) => compile_condition(field),
        SpansetExpr::ResolvedLink(spans, _) => spanset_filter(spans),
        SpansetExpr::Combined(op, sides) => match op {
            SpansetOp::Structural(_, RelationMode::Related | RelationMode::Unrelated)
            | SpansetOp::Linked(_, LinkedSides::Right) => spanset_filter(&sides.1),
            _ => SpanFilter::Or(vec![spanset_filter(&sides.0), spanset_filter(&sides.1)]),
        },
        SpansetExpr::Pipeline(stages) => {
            let spans = stages.iter().filter_map(|stage| match stage {
                TraceQlStage::Spans(spans) => Some(spanset_filter(spans)),
                _ => None,
            });
            spans.fold(SpanFilter::All, SpanFilter::and)
        }
    }
}
