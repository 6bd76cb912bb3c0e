//! Round-trip tests for query plans.

use super::*;
use common_model::depth;
use common_testing::golden;

const GOLDEN_FILE: &str = "plans-v1.txt";

fn text_filters() -> Vec<TextFilter> {
    let texts = || vec!["a".to_owned(), String::new()];
    let pattern = |ends| TextFilter::Pattern(ends, "a <N>".into());
    vec![
        TextFilter::Phrase("a".into()),
        TextFilter::Prefix("a".into()),
        TextFilter::Substring("a".into()),
        TextFilter::AnyCasePhrase("b".into()),
        TextFilter::AnyCasePrefix("b".into()),
        TextFilter::Exact("a".into()),
        TextFilter::ExactPrefix("a".into()),
        TextFilter::Regexp(FilterRegexp::unanchored("a.b").unwrap()),
        TextFilter::Regexp(FilterRegexp::anchored("a|b").unwrap()),
        TextFilter::In(texts()),
        TextFilter::ContainsAll(texts()),
        TextFilter::ContainsAny(texts()),
        TextFilter::Sequence(texts()),
        TextFilter::Number {
            min: -0.5,
            max: f64::INFINITY,
        },
        TextFilter::StringRange {
            min: "a".into(),
            max: None,
        },
        TextFilter::Length { min: 1, max: u64::MAX },
        TextFilter::Ipv4 { min: 1, max: u32::MAX },
        TextFilter::Ipv6 {
            min: "::1".parse().unwrap(),
            max: "ff::".parse().unwrap(),
        },
        TextFilter::ValueType(None),
        TextFilter::ValueType(ValueType::parse("const")),
        TextFilter::ValueType(ValueType::parse("uint8")),
        TextFilter::ValueType(ValueType::parse("time")),
        pattern(PatternAnchor::None),
        pattern(PatternAnchor::Start),
        pattern(PatternAnchor::End),
        pattern(PatternAnchor::Both),
        TextFilter::JsonArrayContainsAny(texts()),
        TextFilter::EqualsCommonCase(texts()),
        TextFilter::ContainsCommonCase(texts()),
    ]
}

fn predicates() -> Vec<Predicate> {
    let mut predicates = vec![
        Predicate::Exists,
        Predicate::Is(AttrValue::Map(vec![Attribute::new("a", 1.5)])),
        Predicate::Text(TextMatch::Equals("a".into())),
        Predicate::Text(TextMatch::In(vec!["a".into(), "b".into()])),
        Predicate::Text(TextMatch::Prefix("a".into())),
        Predicate::Text(TextMatch::Contains("a".into())),
        Predicate::Text(TextMatch::Regex("x(".into())),
        Predicate::Number {
            min: f64::NEG_INFINITY,
            max: 1e300,
        },
        Predicate::Int {
            min: i128::MIN,
            max: i128::MAX,
        },
    ];
    predicates.extend(text_filters().into_iter().map(Predicate::Field));
    predicates
}

fn columns() -> Vec<Column> {
    let fields = [
        SpanField::TraceId,
        SpanField::SpanId,
        SpanField::ParentSpanId,
        SpanField::TraceState,
        SpanField::Flags,
        SpanField::Name,
        SpanField::Kind,
        SpanField::Start,
        SpanField::End,
        SpanField::Duration,
        SpanField::DroppedAttributesCount,
        SpanField::DroppedEventsCount,
        SpanField::DroppedLinksCount,
        SpanField::StatusCode,
        SpanField::StatusMessage,
        SpanField::ScopeName,
        SpanField::ScopeVersion,
    ];
    let event = |field| Column::Event { field, index: Some(2) };
    let link = |field| Column::Link { field, index: None };
    let mut columns = fields.map(Column::Field).to_vec();
    columns.extend([Column::resource("k"), Column::scope("k"), Column::span("k")]);
    columns.extend([EventField::Name, EventField::Time, EventField::DroppedAttributesCount].map(event));
    columns.push(event(EventField::Attr("e".into())));
    columns.extend(
        [
            LinkField::TraceId,
            LinkField::SpanId,
            LinkField::TraceState,
            LinkField::Flags,
        ]
        .map(link),
    );
    columns.extend([LinkField::DroppedAttributesCount, LinkField::Attr("l".into())].map(link));
    columns
}

fn filters() -> Vec<SpanFilter> {
    let tests = predicates()
        .into_iter()
        .map(|predicate| SpanFilter::Test(Column::scope("k"), predicate));
    let columns = columns()
        .into_iter()
        .map(|column| !SpanFilter::Test(column, Predicate::Exists));
    let nested = SpanFilter::Or(vec![SpanFilter::And(vec![SpanFilter::All]), SpanFilter::None]);
    tests.chain(columns).chain([nested]).collect()
}

fn plan(filter: SpanFilter, shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TenantId::new(3, 4),
        range: TimeRange::new(UnixNanos(5), UnixNanos::MAX),
        filter,
        shape,
    }
}

fn aggregate() -> AggregateQuery {
    let function = |kind| AggregateFunction {
        kind,
        columns: vec![Column::span("k")],
        condition: Some(SpanFilter::text_equals(Column::service(), "s")),
    };
    let kinds = [
        FunctionKind::Count,
        FunctionKind::CountEmpty,
        FunctionKind::CountUniq { limit: 9 },
        FunctionKind::Sum,
        FunctionKind::Min,
        FunctionKind::Max,
        FunctionKind::Quantile { at: vec![0.5] },
        FunctionKind::SumLen,
    ];
    let key = |size| GroupKey {
        column: Column::Field(SpanField::Start),
        bucket: Some(BucketSpec { size, offset: -3.0 }),
    };
    let sizes = [
        BucketSize::Number(0.1),
        BucketSize::Week,
        BucketSize::Month,
        BucketSize::Year,
    ];
    AggregateQuery {
        by: sizes.map(key).to_vec(),
        functions: kinds.map(function).to_vec(),
    }
}

fn shapes() -> Vec<QueryShape> {
    let rows = |projection, order| {
        QueryShape::Rows(RowsQuery {
            projection,
            order,
            limit: Some(3),
        })
    };
    vec![
        QueryShape::TracesById(vec![TraceId([7; 16])]),
        QueryShape::Search {
            limit: usize::MAX,
            order: TraceOrder::Slowest,
        },
        QueryShape::Catalog(CatalogQuery::Services),
        QueryShape::Catalog(CatalogQuery::Operations {
            service: "s".into(),
            kind: Some(SpanKind(77)),
        }),
        QueryShape::Catalog(CatalogQuery::AttributeNames),
        rows(RowProjection::Spans, RowOrder::Any),
        rows(RowProjection::Spans, RowOrder::Newest),
        rows(
            RowProjection::Columns(columns()),
            RowOrder::ByNumber {
                column: Column::link("l"),
                descending: true,
            },
        ),
        QueryShape::Aggregate(aggregate()),
        QueryShape::Columns,
        QueryShape::Ranking {
            limit: 20,
            order: TraceOrder::Newest,
        },
    ]
}

#[test]
fn plans_round_trip() {
    let check = |name: String, plan: QueryPlan| {
        let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
        golden::assert_bytes_match(GOLDEN_FILE, &name, &bytes);
        let received = decode_plan(&bytes, WireSchema::V5).unwrap();
        assert_eq!(received, plan);
        assert!(debug_eq(&received, &plan));
    };
    for (index, shape) in shapes().into_iter().enumerate() {
        check(format!("shape {index}"), plan(SpanFilter::All, shape));
    }
    for (index, filter) in filters().into_iter().enumerate() {
        check(format!("filter {index}"), plan(filter, QueryShape::Columns));
    }
}

/// The anchors are not part of the pattern string, so they must be encoded separately.
#[test]
fn regular_expressions_keep_their_meaning_after_a_round_trip() {
    let through_wire = |regexp: FilterRegexp| -> FilterRegexp {
        let bytes = postcard::to_stdvec(&regexp).unwrap();
        postcard::from_bytes(&bytes).unwrap()
    };
    assert!(!through_wire(FilterRegexp::anchored("b").unwrap()).is_match("abc"));
    assert!(through_wire(FilterRegexp::unanchored("a.c").unwrap()).is_match("xa\nc"));
}

#[test]
fn a_regular_expression_that_does_not_compile_is_an_error() {
    let regexp = TextFilter::Regexp(FilterRegexp::unanchored("abcd").unwrap());
    let filter = SpanFilter::Test(Column::service(), Predicate::Field(regexp));
    let mut bytes = encode_plan(&plan(filter, QueryShape::Columns), WireSchema::V5).unwrap();
    let index = bytes.windows(4).position(|four| four == b"abcd").unwrap();
    bytes[index] = b'(';
    assert!(matches!(decode_plan(&bytes, WireSchema::V5), Err(WireError::Decode(_))));
}

#[test]
fn deep_nesting_is_rejected_before_the_stack_overflows() {
    let nested = |levels: u32| {
        let mut filter = SpanFilter::All;
        for _ in 0..levels {
            filter = SpanFilter::Not(Box::new(filter));
        }
        let bytes = encode_plan(&plan(filter.clone(), QueryShape::Columns), WireSchema::V5).unwrap();
        // Dropping the filter uses less stack than decoding it.
        drop(filter);
        decode_plan(&bytes, WireSchema::V5)
    };
    let small_stack = std::thread::Builder::new().stack_size(2 << 20);
    let outcomes = small_stack.spawn(move || (nested(depth::MAX_DEPTH), nested(depth::MAX_DEPTH + 1)));
    let (allowed, rejected) = outcomes.unwrap().join().unwrap();
    assert!(allowed.is_ok());
    assert!(matches!(rejected, Err(WireError::Decode(_))), "{rejected:?}");
    // The depth counter is restored after an error.
    let shallow = plan(SpanFilter::All, QueryShape::Columns);
    assert_eq!(
        decode_plan(&encode_plan(&shallow, WireSchema::V5).unwrap(), WireSchema::V5),
        Ok(shallow)
    );
}

#[test]
fn a_reserved_shape_is_rejected() {
    let mut bytes = encode_plan(&plan(SpanFilter::All, QueryShape::Columns), WireSchema::V5).unwrap();
    *bytes.last_mut().unwrap() = 3;
    assert!(matches!(decode_plan(&bytes, WireSchema::V5), Err(WireError::Decode(_))));
}
