//! Upgrades the rules that release 0.7.0 stored, so that an LLM call without a model has that of an enclosing span.
//!
//! These rules contain an empty column in place of that model. Later releases replace it before they store a rule, so the
//! names and keys here are those of 0.7.0 and never change. The result depends only on the stored plan. During a rolling
//! upgrade, replicas that keep different traces report different tallies, so the partition stays whole.

use common_plan::query::traces::SpanRelation;
use common_plan::query::{Column, Predicate, QueryPlan, SpanExpr, SpanFilter};

const EMPTY_COLUMN: &str = "GenAI inherited model";
/// The column that reads the further model keys that spans had when the rule was set.
const FURTHER_MODELS_COLUMN: &str = "GenAI model";
/// In order of precedence.
const MODEL_KEYS: [&str; 8] = [
    "gen_ai.request.model",
    "ai.model.id",
    "qwen-code.model",
    "model",
    "gen_ai.response.model",
    "ai.response.model",
    "llm.model_name",
    "embedding.model_name",
];
const USAGE_KEYS: [&str; 2] = ["gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens"];

/// Replaces the empty column in a rule's plan, if it has one.
pub(super) fn inherit_models(plan: &mut QueryPlan) {
    plan.substitute_columns(&|column| {
        let model = inherited_model(find_column(column, FURTHER_MODELS_COLUMN));
        with_model(column, &model)
    });
}

/// The model of the nearest ancestor that names one, for a call that reports nothing but its usage.
fn inherited_model(further_models: Option<&Column>) -> SpanExpr {
    let has_any = |columns: &[Column]| {
        let exists = |column: &Column| SpanFilter::Test(column.clone(), Predicate::Exists);
        SpanFilter::any(columns.iter().map(exists).collect())
    };
    let mut models = Vec::from(MODEL_KEYS.map(Column::span));
    let has_only_usage = has_any(&USAGE_KEYS.map(Column::span))
        .and(!has_any(&models))
        .and(!has_any(&[Column::span("gen_ai.operation.name")]));
    models.extend(further_models.cloned());
    let has_model = has_any(&models);
    let model = SpanExpr::First(models.into_iter().map(SpanExpr::Column).collect());
    let enclosing = SpanExpr::Related(SpanRelation::Descendant, Box::new((has_model, model)));
    SpanExpr::when(has_only_usage, enclosing)
}

/// Returns an expression for a column that depends on the empty column, because a column cannot read other spans.
fn with_model(column: &Column, model: &SpanExpr) -> Option<SpanExpr> {
    let Column::Computed(computed) = column else {
        return None;
    };
    if computed.name() == EMPTY_COLUMN {
        return Some(model.clone());
    }
    find_column(column, EMPTY_COLUMN)?;
    let mut expr = computed.expr().clone();
    expr.substitute_columns(&|input| with_model(input, model));
    Some(expr)
}

/// Searches a column and its inputs, at any depth, for a computed column.
fn find_column<'c>(column: &'c Column, name: &str) -> Option<&'c Column> {
    match column {
        Column::Computed(computed) if computed.name() == name => Some(column),
        Column::Computed(computed) => computed.attributes().iter().find_map(|input| find_column(input, name)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::replication::downsample::rules::rule_search_plan;
    use common_cluster::RetentionRule;
    use common_memory_store::evaluate_plan;
    use common_model::ids::{SpanId, TenantId, TraceId};
    use common_model::span::Span;
    use common_model::time::{TimeRange, UnixNanos};
    use common_model::value::Attribute;
    use common_plan::contract::QueryContext;
    use common_plan::query::traces::SummariesQuery;
    use common_plan::query::{ComputedColumn, QueryShape, TraceOrder};

    /// A rule on a call's model, with the columns that 0.7.0 stored.
    fn stored_rule(model: &str) -> RetentionRule {
        let first_of = |name: &str, inputs: Vec<Column>| {
            let expr = SpanExpr::First(inputs.into_iter().map(SpanExpr::Column).collect());
            Column::Computed(ComputedColumn::new(name, expr))
        };
        let models = vec![
            Column::span("gen_ai.request.model"),
            first_of("GenAI model", vec![Column::span("llm.deployment")]),
            first_of("GenAI inherited model", Vec::new()),
        ];
        let is_call = SpanFilter::Test(Column::span("gen_ai.usage.input_tokens"), Predicate::Exists);
        let expr = SpanExpr::when(is_call, SpanExpr::Column(first_of("models", models)));
        let plan = QueryPlan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter: SpanFilter::text_equals(Column::Computed(ComputedColumn::new("genai:model", expr)), model),
            shape: QueryShape::Summaries(SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new())),
        };
        RetentionRule::new("calls".to_owned(), Vec::new(), &plan).unwrap()
    }

    #[test]
    fn a_stored_rule_matches_a_call_by_the_model_of_an_enclosing_span() {
        let model = |name: &str| Attribute::new("gen_ai.request.model", name);
        let usage = || Attribute::new("gen_ai.usage.input_tokens", 10i64);
        let operation = Attribute::new("gen_ai.operation.name", "chat");
        // Each span is the parent of the next.
        let traces = [
            vec![vec![Attribute::new("model", "large")], Vec::new(), vec![usage()]],
            vec![vec![model("large")], vec![model("small")], vec![usage()]],
            vec![vec![model("large")], vec![model("small"), usage()]],
            vec![Vec::new(), vec![usage()]],
            vec![vec![model("large"), usage()]],
            vec![vec![Attribute::new("llm.deployment", "large")], vec![usage()]],
            vec![vec![model("large")], vec![operation, usage()]],
        ];
        let start = UnixNanos(1_700_000_000_000_000_000);
        let mut spans = Vec::new();
        for (trace, levels) in (1u8..).zip(traces) {
            spans.extend((1u8..).zip(levels).map(|(id, attributes)| Span {
                trace_id: TraceId([trace; 16]),
                span_id: SpanId([id; 8]),
                parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
                start,
                attributes,
                ..Span::default()
            }));
        }
        for (model, expected) in [("large", vec![1, 5, 6]), ("small", vec![2, 3])] {
            let plan = rule_search_plan(&stored_rule(model), start.day(), 10).unwrap();
            let result = evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap();
            let mut kept = Vec::from_iter(result.into_summaries().unwrap().iter().map(|trace| trace.trace_id.0[0]));
            kept.sort_unstable();
            assert_eq!(kept, expected, "{model}");
        }
    }
}
