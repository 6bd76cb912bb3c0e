//! Tenant isolation, even between traces with the same id.

use super::calls::calls;
use super::harness::StoreHarness;
use super::spans::{attr, noon, service, span, span_id, trace_id};
use common_model::ids::TenantId;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::query::{CatalogQuery, QueryPlan, QueryResult, QueryShape, SpanFilter, TraceOrder};

pub async fn tenants_see_only_their_own_spans(harness: &StoreHarness) {
    let tenants = [
        TenantId(0),
        TenantId::new(0, 1),
        TenantId::new(1, 0),
        TenantId(u64::MAX),
    ];
    let start = noon();
    for (n, tenant) in tenants.iter().enumerate() {
        let own_service = format!("service-{n}");
        let spans = [
            Span {
                resource: service(&own_service),
                name: own_service.as_str().into(),
                ..span(1, 1, start)
            },
            Span {
                resource: service(&format!("{own_service}-b")),
                attributes: vec![attr(&own_service, 1i64)],
                parent_span_id: Some(span_id(1)),
                ..span(1, 2, start)
            },
            span(10 + n as u128, 3, start),
        ];
        harness.write_as(*tenant, &spans).await;
    }
    for (n, tenant) in tenants.iter().enumerate() {
        let own_service = format!("service-{n}");
        let plan = |shape| QueryPlan {
            tenant: *tenant,
            range: TimeRange::ALL,
            filter: SpanFilter::All,
            shape,
        };
        let shared = harness.traces(plan(QueryShape::TracesById(vec![trace_id(1)]))).await;
        assert_eq!(shared[0].spans.len(), 2);
        assert_eq!(shared[0].spans[0].service_name(), own_service);
        let foreign = (0..tenants.len())
            .filter(|other| *other != n)
            .map(|other| trace_id(10 + other as u128));
        assert_eq!(
            harness.traces(plan(QueryShape::TracesById(foreign.collect()))).await,
            []
        );
        assert_eq!(
            harness
                .traces(plan(QueryShape::Search {
                    limit: 10,
                    order: TraceOrder::Newest
                }))
                .await
                .len(),
            2
        );

        let QueryResult::Services(services) = harness.query(QueryPlan::catalog(*tenant, CatalogQuery::Services)).await
        else {
            panic!("expected services");
        };
        assert_eq!(
            services,
            [
                own_service.as_str().into(),
                format!("{own_service}-b").into(),
                "shop".into()
            ]
            .into()
        );
        let edges = calls(harness, *tenant, TimeRange::ALL).await;
        assert_eq!(edges, [(own_service.clone(), format!("{own_service}-b"), 1)]);
    }
    let unknown_tenant_plan = QueryPlan::traces_by_id(TenantId(5), vec![trace_id(1)]);
    assert_eq!(harness.traces(unknown_tenant_plan).await, []);
}
