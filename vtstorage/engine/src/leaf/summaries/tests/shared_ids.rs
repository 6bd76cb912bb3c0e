//! Structural conditions on a call whose client and server spans share an id.

use super::roots::{canonical_string, expected};
use super::slices::{HOUR, hourly_view, named, run, search, span};
use crate::leaf::testing::NOON;
use crate::leaf::tests::plan;
use common_model::ids::SpanId;
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_plan::contract::QueryContext;
use common_plan::query::traces::{RelationMode, SpanRelation, SpanSelector, SpanSetStage};
use common_plan::query::{QueryResult, SpanFilter, TraceOrder};

#[test]
fn the_server_is_the_child_of_its_client_in_one_block_and_in_several() {
    use SpanRelation::{Child, Descendant, Parent, Sibling};
    for (gap, has_new_id) in [(1, false), (HOUR, false), (1, true), (HOUR, true)] {
        let with_kind = |kind, span| Span { kind, ..span };
        let mut server = span(0, 2, "server", NOON + 2 * gap);
        if has_new_id {
            server.parent_span_id = Some(server.span_id);
            server.span_id = server.span_id.unshared();
        }
        let spans = [
            span(0, 1, "root", NOON),
            with_kind(SpanKind::CLIENT, span(0, 2, "client", NOON + gap)),
            with_kind(SpanKind::SERVER, server),
            span(0, 3, "work", NOON + 3 * gap),
            Span {
                span_id: SpanId([9; 8]),
                ..span(0, 3, "connect", NOON + gap)
            },
        ];
        let view = hourly_view(&spans, 0..=u64::MAX);
        for (left, relation, right, is_match) in [
            ("client", Child, "server", true),
            ("server", Parent, "client", true),
            ("server", Child, "work", true),
            ("client", Descendant, "work", true),
            ("root", Child, "server", false),
            ("client", Child, "work", false),
            ("client", Child, "connect", has_new_id),
            ("client", Sibling, "server", false),
            ("server", Sibling, "work", false),
        ] {
            let stage = SpanSetStage::Select(SpanSelector::Related {
                relation,
                mode: RelationMode::Related,
                sides: Box::new((SpanSelector::Spans(named(left)), SpanSelector::Spans(named(right)))),
            });
            let plan = plan(search(vec![stage], TraceOrder::Newest), SpanFilter::All, TimeRange::ALL);
            let result = run(&plan, &spans, &view, &QueryContext::unlimited(), None).unwrap();
            assert!(
                matches!(&result, QueryResult::Summaries { found, .. } if found.len() == usize::from(is_match)),
                "{left} {relation:?} {right}: {result:?}"
            );
            assert_eq!(canonical_string(result), expected(&plan, &spans));
        }
    }
}
