//! Random columns, predicates and filters.

use super::*;
use common_plan::query::{AttrOwner, FieldSearch, FieldSet, trace_sample};

fn key() -> impl Strategy<Value = Arc<str>> {
    select(vec!["k", "code", "service.name", "http.route", "missing"]).prop_map(Arc::from)
}

fn span_field() -> impl Strategy<Value = SpanField> {
    use SpanField::*;
    select(vec![
        TraceId,
        SpanId,
        ParentSpanId,
        TraceState,
        Flags,
        Name,
        Kind,
        Start,
        End,
        Duration,
        DroppedAttributesCount,
        DroppedEventsCount,
        DroppedLinksCount,
        StatusCode,
        StatusMessage,
        ScopeName,
        ScopeVersion,
    ])
}

/// Generates a column that has at most one value per row.
pub(crate) fn single_column() -> BoxedStrategy<Column> {
    column()
        .prop_map(|mut column| {
            if let Column::Event { index, .. } | Column::Link { index, .. } = &mut column {
                index.get_or_insert(0);
            }
            column
        })
        .boxed()
}

fn column() -> BoxedStrategy<Column> {
    use common_plan::query::derived::DerivedField;
    let derived_column = select(DerivedField::ALL.map(DerivedField::column).to_vec());
    prop_oneof![24 => stored_column(), 2 => computed_column(), 1 => derived_column].boxed()
}

/// Generates a computed column that depends on two stored columns and another computed one.
fn computed_column() -> impl Strategy<Value = Column> {
    use common_plan::query::{ComputedColumn, SpanExpr};
    let computed = |expr: SpanExpr| Column::Computed(ComputedColumn::new(format!("{expr:?}"), expr));
    (stored_column(), stored_column(), key()).prop_map(move |(condition, other, key)| {
        let inner = computed(Column::span(key).into());
        let inner = SpanExpr::when(SpanFilter::Test(condition, Predicate::Exists), inner.into());
        computed(SpanExpr::First(vec![inner, other.into()]))
    })
}

fn stored_column() -> BoxedStrategy<Column> {
    let level = select(vec![
        AttrLevel::Resource,
        AttrLevel::Scope,
        AttrLevel::Span,
        AttrLevel::Span,
    ]);
    let index = select(vec![None, None, Some(0), Some(1), Some(u32::MAX)]);
    let event = prop_oneof![
        Just(EventField::Name),
        Just(EventField::Time),
        Just(EventField::DroppedAttributesCount),
        key().prop_map(EventField::Attr),
    ];
    let link = prop_oneof![
        Just(LinkField::TraceId),
        Just(LinkField::SpanId),
        Just(LinkField::TraceState),
        Just(LinkField::Flags),
        Just(LinkField::DroppedAttributesCount),
        key().prop_map(LinkField::Attr),
    ];
    prop_oneof![
        4 => span_field().prop_map(Column::Field),
        6 => (level, key()).prop_map(|(level, key)| Column::Attr { level, key }),
        2 => (event, index.clone()).prop_map(|(field, index)| Column::Event { field, index }),
        2 => (link, index).prop_map(|(field, index)| Column::Link { field, index }),
    ]
    .boxed()
}

fn operand_string() -> impl Strategy<Value = Arc<str>> {
    prop_oneof![
        6 => text(),
        1 => value().prop_map(|v| v.to_text().into()),
        1 => (1..6u8).prop_map(|n| trace_id(n).to_string().into()),
        1 => (1..40u8).prop_map(|n| span_id(n).to_string().into()),
        1 => select(vec!["0", "1", "2", "3", "4294967295", "00", "+1", "b", "0000"]).prop_map(Arc::from),
    ]
}

fn text_match() -> impl Strategy<Value = TextMatch> {
    prop_oneof![
        4 => operand_string().prop_map(TextMatch::Equals),
        1 => vec(operand_string(), 0..4).prop_map(TextMatch::In),
        1 => operand_string().prop_map(TextMatch::Prefix),
        1 => operand_string().prop_map(TextMatch::Contains),
        1 => select(vec!["", "^a", "a$", "^(ab|500)$", "[0-9]+", "(?i)SHOP", "^$", r"orders/\d+", "^(?s:.*b.*)$"])
            .prop_map(|pattern| TextMatch::Regex(pattern.into())),
    ]
}

fn bound() -> impl Strategy<Value = i128> {
    prop_oneof![
        int().prop_map(i128::from),
        nanos().prop_map(|n| i128::from(NOON + n)),
        -5..1_000i128,
        select(vec![i128::MIN, i128::MAX, i128::from(u64::MAX)]),
    ]
}

fn texts() -> impl Strategy<Value = Vec<String>> {
    vec(displayed_string(), 0..4)
}

/// Generates displayed field values and substrings of them.
fn displayed_string() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => operand_string().prop_map(|text| text.to_string()),
        1 => select(vec!["-", "1e+300", "-0", "NaN", "+Inf", "9223372036854775807", "orders", "-9223372036854775808"])
            .prop_map(String::from),
    ]
}

fn text_filter() -> BoxedStrategy<TextFilter> {
    let pattern = select(vec![
        "",
        "^a",
        "a$",
        "^(ab|500)$",
        "[0-9]+",
        "(?i)SHOP",
        "^$",
        r"orders/\d+",
        "^-",
    ]);
    let length = (0..5u64, 0..30u64);
    let full_value = prop_oneof![
        4 => displayed_string().prop_map(TextFilter::Exact),
        2 => texts().prop_map(TextFilter::In),
        1 => displayed_string().prop_map(TextFilter::ExactPrefix),
        1 => (displayed_string(), proptest::option::of(displayed_string()))
            .prop_map(|(min, max)| TextFilter::StringRange { min, max }),
        1 => length.prop_map(|(min, max)| TextFilter::Length { min, max }),
        1 => texts().prop_map(TextFilter::EqualsCommonCase),
        1 => texts().prop_map(TextFilter::JsonArrayContainsAny),
        1 => select(vec!["const", "dict", "uint8", "string"]).prop_map(|name| TextFilter::ValueType(ValueType::parse(name))),
        2 => (bound(), bound()).prop_map(|(min, max)| TextFilter::Number { min: min as f64, max: max as f64 }),
        1 => (double(), double()).prop_map(|(min, max)| TextFilter::Number { min, max }),
        1 => Just(TextFilter::Number { min: f64::NEG_INFINITY, max: f64::INFINITY }),
        1 => Just(TextFilter::Ipv4 { min: 0, max: u32::MAX }),
    ];
    let partial = prop_oneof![
        2 => displayed_string().prop_map(TextFilter::Phrase),
        1 => displayed_string().prop_map(TextFilter::Prefix),
        2 => displayed_string().prop_map(TextFilter::Substring),
        1 => displayed_string().prop_map(TextFilter::AnyCasePhrase),
        1 => displayed_string().prop_map(TextFilter::AnyCasePrefix),
        2 => pattern.prop_map(|pattern| TextFilter::Regexp(FilterRegexp::unanchored(pattern).unwrap())),
        1 => texts().prop_map(TextFilter::ContainsAll),
        1 => texts().prop_map(TextFilter::ContainsAny),
        1 => texts().prop_map(TextFilter::Sequence),
        1 => texts().prop_map(TextFilter::ContainsCommonCase),
        1 => select(vec!["<N>", "/api/<W>/<N>"])
            .prop_map(|pattern| TextFilter::Pattern(PatternAnchor::None, pattern.into())),
    ];
    prop_oneof![full_value, partial].boxed()
}

fn predicate() -> BoxedStrategy<Predicate> {
    prop_oneof![
        1 => Just(Predicate::Exists),
        2 => value().prop_map(Predicate::Is),
        6 => text_match().prop_map(Predicate::Text),
        10 => text_filter().prop_map(Predicate::Field),
        2 => (bound(), bound()).prop_map(|(min, max)| Predicate::Int { min, max }),
        1 => (bound(), bound()).prop_map(|(min, max)| Predicate::Number { min: min as f64, max: max as f64 }),
        1 => (double(), double()).prop_map(|(min, max)| Predicate::Number { min, max }),
        6 => (comparison(), value()).prop_map(|(op, value)| Predicate::Compare(op, value)),
        2 => text_match().prop_map(Predicate::Like),
        2 => text_match().prop_map(Predicate::Unlike),
    ]
    .boxed()
}

fn comparison() -> impl Strategy<Value = CompareOp> {
    use CompareOp::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
    select(vec![Equal, Equal, NotEqual, Less, AtMost, Greater, AtLeast])
}

/// Generates an expression with at most one multi-valued column, so that two expressions can be compared.
fn expr() -> BoxedStrategy<SpanExpr> {
    use ArithmeticOp::{Add, Divide, Multiply, Power, Remainder, Subtract};
    let op = select(vec![Add, Subtract, Multiply, Divide, Remainder, Power]);
    let computed = (op, single_column(), value(), any::<bool>()).prop_map(|(op, column, value, swapped)| {
        let sides = (SpanExpr::Column(column), SpanExpr::Value(value));
        let sides = if swapped { (sides.1, sides.0) } else { sides };
        SpanExpr::Arithmetic(op, Box::new(sides))
    });
    prop_oneof![
        4 => column().prop_map(SpanExpr::Column),
        1 => value().prop_map(SpanExpr::Value),
        2 => computed,
        1 => key().prop_map(SpanExpr::span_or_resource),
        1 => vec(single_column().prop_map(SpanExpr::Column), 0..3).prop_map(SpanExpr::Any),
        1 => (single_column(), predicate()).prop_map(|(column, predicate)| {
            SpanExpr::Holds(Box::new(SpanFilter::Test(column, predicate)))
        }),
    ]
    .boxed()
}

/// Generates conditions over several columns, either simplified by their constructor or as written.
fn computed() -> BoxedStrategy<SpanFilter> {
    prop_oneof![
        (expr(), comparison(), expr(), any::<bool>()).prop_map(|(left, op, right, simplify)| match simplify {
            true => SpanFilter::compare(left, op, right),
            false => SpanFilter::Compare(Box::new((left, op, right))),
        }),
        (expr(), predicate(), any::<bool>()).prop_map(|(operand, predicate, simplify)| match simplify {
            true => SpanFilter::value(operand, predicate),
            false => SpanFilter::Value(Box::new((operand, predicate))),
        }),
    ]
    .boxed()
}

fn field_search() -> BoxedStrategy<SpanFilter> {
    let prefix = select(vec!["", "k", "k.", "code", "http", "http.r", "service.name"]).prop_map(Arc::<str>::from);
    let key_prefixes = vec((select(AttrOwner::ALL.to_vec()), prefix), 0..4);
    let some_fields = (vec(stored_column(), 0..3), key_prefixes)
        .prop_map(|(columns, key_prefixes)| FieldSet { columns, key_prefixes });
    let fields = prop_oneof![Just(FieldSet::all()), some_fields];
    let search = |(fields, filter)| SpanFilter::AnyField(Box::new(FieldSearch { fields, filter }));
    (fields, text_filter()).prop_map(search).boxed()
}

/// A filter that may search many fields, which conditions on traces must not.
pub(crate) fn filter_or_search() -> BoxedStrategy<SpanFilter> {
    prop_oneof![
        6 => filter(),
        3 => field_search(),
        1 => (filter(), field_search()).prop_map(|(other, search)| other.and(!search)),
    ]
    .boxed()
}

pub(crate) fn filter() -> BoxedStrategy<SpanFilter> {
    let leaf = prop_oneof![
        1 => Just(SpanFilter::All),
        1 => Just(SpanFilter::None),
        30 => (column(), predicate()).prop_map(|(column, predicate)| SpanFilter::Test(column, predicate)),
        8 => computed(),
        1 => (0..=trace_sample::HASH_RANGES).prop_map(trace_sample::filter),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(SpanFilter::And),
            vec(inner.clone(), 0..4).prop_map(SpanFilter::Or),
            inner.prop_map(|filter| SpanFilter::Not(Box::new(filter))),
        ]
    })
    .boxed()
}
