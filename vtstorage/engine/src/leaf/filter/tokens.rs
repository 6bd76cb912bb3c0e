//! Derives from a filter the tokens that a block must have if any of its rows matches. Group filters answer this
//! without opening the block.

use super::predicate::{ColumnPredicate, MAX_MEMBERSHIP_LOOKUPS};
use super::value::{IntPredicate, ValuePredicate};
use super::{RowFilter, RowFilterNode};
use common_model::value::{AttrValue, map_keys};
use common_plan::query::text_filter::{TextFilter, words};
use common_plan::query::{Column, EventField, LinkField, SpanField};
use std::borrow::Cow;
use std::sync::Arc;
use vtstorage_format::block::group_filter::{
    BlockMask, GroupFilter, SPAN_NAME_KEY, STATUS_MESSAGE_KEY, Token, WordClass,
};

/// Further tokens count as present, so that a long condition costs little more than opening a few blocks.
const MAX_LOOKUPS_PER_GROUP: usize = 128;

/// Further searches in the fixed fields read all fields, for the same reason.
const MAX_FIXED_FIELD_SEARCHES: usize = 16;

/// A necessary condition on the tokens of a block.
#[derive(Clone, Debug)]
pub enum TokenCondition {
    Has(Token),
    /// The block does not list its words of this class.
    HasUnlistedWords(WordClass),
    And(Vec<TokenCondition>),
    Or(Vec<TokenCondition>),
}

impl TokenCondition {
    /// Returns `None` if tokens can rule out no block.
    pub(in crate::leaf) fn new(filter: &RowFilter) -> Option<Self> {
        Self::for_conjunction(filter.conjuncts.iter().map(|(_, node)| node))
    }

    /// Returns the searches that rule out no block because they may match an id, a time or a built-in number. Each has
    /// the condition for a match in the other fields.
    pub(in crate::leaf) fn for_fixed_field_searches(filter: &RowFilter) -> Vec<(Arc<TextFilter>, Self)> {
        let mut searches = Vec::new();
        let mut pending: Vec<&RowFilterNode> = filter.conjuncts.iter().map(|(_, node)| node).collect();
        while let Some(node) = pending.pop() {
            match node {
                RowFilterNode::And(nodes) | RowFilterNode::Or(nodes) => pending.extend(nodes),
                RowFilterNode::Not(inner) => pending.push(inner),
                RowFilterNode::AnyField(search) if search.may_match_fixed_field() => {
                    searches.extend(Self::for_text(&search.filter).map(|words| (search.filter.clone(), words)));
                }
                _ => {}
            }
        }
        searches.truncate(MAX_FIXED_FIELD_SEARCHES);
        searches
    }

    fn for_conjunction<'n>(nodes: impl Iterator<Item = &'n RowFilterNode>) -> Option<Self> {
        let conditions: Vec<Self> = nodes.filter_map(Self::for_node).collect();
        (!conditions.is_empty()).then_some(Self::And(conditions))
    }

    fn for_node(node: &RowFilterNode) -> Option<Self> {
        match node {
            RowFilterNode::All | RowFilterNode::Not(_) | RowFilterNode::Computed(_) | RowFilterNode::TraceSample(_) => {
                None
            }
            RowFilterNode::None => Some(Self::Or(Vec::new())),
            RowFilterNode::And(nodes) => Self::for_conjunction(nodes.iter()),
            RowFilterNode::Or(nodes) => nodes.iter().map(Self::for_node).collect::<Option<_>>().map(Self::Or),
            RowFilterNode::Predicate(predicate) => Self::for_predicate(predicate),
            RowFilterNode::AnyField(search) if search.may_match_fixed_field() => None,
            RowFilterNode::AnyField(search) => Self::for_text(&search.filter),
        }
    }

    /// Returns the condition for a match in any field whose [words](Token::word) blocks list.
    fn for_text(filter: &TextFilter) -> Option<Self> {
        match filter {
            TextFilter::Exact(text) => Self::for_words(words(text)),
            TextFilter::In(texts) if texts.len() <= MAX_MEMBERSHIP_LOOKUPS => {
                let alternatives = texts.iter().map(|text| Self::for_words(words(text)));
                alternatives.collect::<Option<_>>().map(Self::Or)
            }
            _ => Self::for_words(filter.required_words()),
        }
    }

    /// Returns `None` if there are no words.
    fn for_words<'w>(required: impl IntoIterator<Item = &'w str>) -> Option<Self> {
        let may_have = |word: &[u8]| {
            Self::Or(vec![
                Self::HasUnlistedWords(WordClass::of(word)),
                Self::Has(Token::word(word)),
            ])
        };
        let conditions: Vec<Self> = required.into_iter().map(str::as_bytes).map(may_have).collect();
        (!conditions.is_empty()).then_some(Self::And(conditions))
    }

    fn for_predicate(predicate: &ColumnPredicate) -> Option<Self> {
        let key = token_key(&predicate.column).filter(|_| !predicate.if_absent)?;
        let mut tokens = vec![Token::ANYTHING, Token::wildcard(key)];
        tokens.extend(map_keys(key).map(|(map, _)| Token::wildcard(map)));
        match matching_ints(predicate.value.for_ints()) {
            Some(ints) if ints.len() <= MAX_MEMBERSHIP_LOOKUPS => {
                tokens.extend(ints.iter().map(|int| Token::int(key, *int)));
            }
            _ => tokens.push(Token::any_int(key)),
        }
        let mut alternatives: Vec<Self> = tokens.into_iter().map(Self::Has).collect();
        alternatives.push(Self::for_strings(key, &predicate.value));
        Some(Self::Or(alternatives))
    }

    /// Returns the condition for a match among the recorded strings of a key.
    fn for_strings(key: &str, predicate: &ValuePredicate) -> Self {
        let has = |text: &Arc<str>| Self::Has(Token::string(key, text.as_bytes()));
        match (matching_strings(predicate), predicate) {
            (Some(strings), _) if strings.len() <= MAX_MEMBERSHIP_LOOKUPS => {
                Self::Or(strings.iter().map(has).collect())
            }
            (_, ValuePredicate::Field(field)) if !field.required_words().is_empty() => {
                let has_all_words = Self::And(field.required_words().iter().map(has).collect());
                Self::Or(vec![Self::Has(Token::unlisted_words(key)), has_all_words])
            }
            _ => Self::Has(Token::any_string(key)),
        }
    }

    /// Returns the blocks of a filter that satisfy the condition. `lookup` returns those that may have a token.
    pub fn matching_blocks(&self, filter: &GroupFilter, mut lookup: impl FnMut(Token) -> BlockMask) -> BlockMask {
        let all = (0..filter.blocks.len()).fold(0, |all: BlockMask, position| all | (1 << position));
        // A search in several levels repeats its tokens.
        let mut known: Vec<(Token, BlockMask)> = Vec::new();
        self.select(filter, all, &mut |token| {
            if let Some((_, blocks)) = known.iter().find(|(other, _)| *other == token) {
                return *blocks;
            }
            if known.len() == MAX_LOOKUPS_PER_GROUP {
                return all;
            }
            let blocks = lookup(token);
            known.push((token, blocks));
            blocks
        })
    }

    /// Returns the `candidates` that satisfy the condition.
    fn select(
        &self,
        filter: &GroupFilter,
        candidates: BlockMask,
        lookup: &mut dyn FnMut(Token) -> BlockMask,
    ) -> BlockMask {
        if candidates == 0 {
            return 0;
        }
        match self {
            Self::Has(token) => candidates & lookup(*token),
            Self::HasUnlistedWords(class) => candidates & !filter.with_all_words(*class),
            Self::And(conditions) => conditions.iter().fold(candidates, |remaining, condition| {
                condition.select(filter, remaining, lookup)
            }),
            Self::Or(conditions) => conditions.iter().fold(0, |found, condition| {
                found | condition.select(filter, candidates & !found, lookup)
            }),
        }
    }
}

/// Returns the key under which a column's values are recorded, or `None` if they are not.
fn token_key(column: &Column) -> Option<&str> {
    match column {
        Column::Field(SpanField::Name) => Some(SPAN_NAME_KEY),
        Column::Field(SpanField::StatusMessage) => Some(STATUS_MESSAGE_KEY),
        Column::Attr { key, .. }
        | Column::Event {
            field: EventField::Attr(key),
            ..
        }
        | Column::Link {
            field: LinkField::Attr(key),
            ..
        } => Some(&**key),
        _ => None,
    }
}

/// Returns the integers that match, if they are listed or there is only one.
fn matching_ints(predicate: IntPredicate<'_>) -> Option<Vec<i128>> {
    match predicate {
        IntPredicate::Never => Some(Vec::new()),
        IntPredicate::OneOf(ints) => Some(ints.to_vec()),
        other => {
            let range = other.exact_range().filter(|range| range.start() == range.end())?;
            Some(range.collect())
        }
    }
}

/// Returns the string values that match, if they are a finite set.
fn matching_strings(predicate: &ValuePredicate) -> Option<Cow<'_, [Arc<str>]>> {
    match predicate {
        ValuePredicate::Exists => None,
        ValuePredicate::Is(AttrValue::Str(text)) => Some(Cow::Borrowed(std::slice::from_ref(text))),
        ValuePredicate::Is(_) | ValuePredicate::Number { .. } | ValuePredicate::Int { .. } => Some(Cow::default()),
        ValuePredicate::Text(text) => text.exact().map(|exact| Cow::Borrowed(exact.strings.as_slice())),
        ValuePredicate::Field(field) if field.matches_empty_placeholder() => None,
        ValuePredicate::Field(field) => field.exact_strings().map(Cow::Borrowed),
        ValuePredicate::Typed(typed) if typed.bounds().is_some() => Some(Cow::default()),
        ValuePredicate::Typed(typed) => typed.exact_strings(),
    }
}
