//! Lists the tokens of a block for its group filter. It reads dictionaries, numeric columns and resources.
//!
//! Every attribute value is represented: by its own token, by a wildcard for its key, or by [`Token::ANYTHING`].

use super::all_words::BlockWords;
use super::values::{decode_mixed, value_from_bits};
use super::words::WordCollector;
use crate::batch::{CellKind, decode_byte_string, read_attributes, read_scope, spilled_attributes};
use crate::block::group_filter::{MAX_BLOCK_TOKENS, SPAN_NAME_KEY, STATUS_MESSAGE_KEY, Token};
use crate::block::header::{ColumnData, ColumnField, ColumnMeta};
use crate::block::pages::PageReader;
use crate::block::pages::spill::SpillColumn;
use crate::block::{Block, CachePolicy};
use crate::codec::StringStream;
use crate::codec::strings::StringEncoding;
use common_model::otlp::decode;
use common_model::otlp::wire::ProtobufError;
use common_model::value::AttrValue;
use common_plan::query::AttrLevel;
use vtstorage_disk::error::StorageError;

/// A block may list one value or word of its columns for this many of its bytes. A token takes about a byte and a half.
const BLOCK_BYTES_PER_TOKEN: u64 = 32;

/// Bounds of that number. The maximum leaves room for the tokens of keys and resources.
const MIN_TOKENS: u64 = 4_096;
const MAX_TOKENS: u64 = MAX_BLOCK_TOKENS as u64 * 7 / 8;

/// Integers and words count this many times when the longest lists are chosen. Many distinct strings are usually ids,
/// whereas many integers are often sizes or ports, which nobody searches for.
const SECONDARY_TOKEN_COST: usize = 4;

/// A column whose distinct strings are larger than this in total gets a wildcard. Such strings are prompts or bodies,
/// which nobody searches for as a whole.
const MAX_COLUMN_BYTES: usize = 8 << 20;

/// Number of strings that are read between two checks of that limit.
const STRINGS_PER_READ: u32 = 64;

impl Block {
    /// Returns the distinct tokens of the block's attributes and span names.
    pub fn tokens(&self) -> Result<Vec<Token>, StorageError> {
        let mut tokens = Vec::new();
        let mut all_words = BlockWords::new(self.header.bytes);
        self.add_column_tokens(&mut tokens, &mut all_words)?;
        self.add_words_without_key(&mut all_words)?;
        let columns = &self.header.columns;
        let mut pages = PageReader::new(self, CachePolicy::NoFill);
        for table in [&columns.spans, &columns.events, &columns.links] {
            if let Some(spill) = SpillColumn::find(table)? {
                let keys = pages.spilled_keys(&spill)?;
                tokens.extend(keys.iter().map(|(key, _)| Token::wildcard(key)));
            }
        }
        for (level, stream) in [
            (AttrLevel::Resource, &columns.resources),
            (AttrLevel::Scope, &columns.scopes),
        ] {
            let origins = pages.whole_strings(stream)?;
            for origin in origins.iter() {
                for attribute in read_attributes(level, origin)? {
                    add_value_tokens(&attribute.key, &attribute.value, &mut tokens);
                    all_words.add_value(&attribute.value);
                }
                if level == AttrLevel::Scope {
                    let scope = read_scope(origin)?;
                    all_words.add_text(scope.name.as_bytes());
                    all_words.add_text(scope.version.as_bytes());
                }
            }
        }
        tokens.sort_unstable();
        tokens.dedup();
        if tokens.len() > MAX_BLOCK_TOKENS {
            return Ok(vec![Token::ANYTHING]);
        }
        let words = all_words.finish(MAX_BLOCK_TOKENS - tokens.len());
        tokens.extend(words);
        tokens.sort_unstable();
        tokens.dedup();
        Ok(tokens)
    }

    /// Adds the words of the columns that have no tokens of their own.
    fn add_words_without_key(&self, all_words: &mut BlockWords) -> Result<(), StorageError> {
        let columns = &self.header.columns;
        self.add_column_words(&columns.event.name, all_words)?;
        for table in [&columns.spans, &columns.events, &columns.links] {
            for column in &table.columns {
                if matches!(column.field, ColumnField::Spill | ColumnField::TraceState) {
                    self.add_column_words(column, all_words)?;
                }
            }
        }
        Ok(())
    }

    /// Reads a column only for its words.
    fn add_column_words(&self, column: &ColumnMeta, all_words: &mut BlockWords) -> Result<(), StorageError> {
        let Some(values) = distinct_values(column).filter(|_| column.count > 0 && all_words.needs_words()) else {
            return Ok(());
        };
        let mut is_intact = true;
        let is_complete = self.for_each_value(values, |bytes| {
            is_intact &= add_stored_words(column, bytes, all_words).is_ok();
        })?;
        if !(is_complete && is_intact) {
            all_words.give_up();
        }
        Ok(())
    }

    /// If the columns have too many values and words, the longest lists are left out.
    fn add_column_tokens(&self, tokens: &mut Vec<Token>, all_words: &mut BlockWords) -> Result<(), StorageError> {
        let mut allowed = (self.header.bytes / BLOCK_BYTES_PER_TOKEN).clamp(MIN_TOKENS, MAX_TOKENS) as usize;
        // Each list with the cost of one of its tokens, and the token that replaces it.
        let mut lists: Vec<(Option<Vec<Token>>, usize, Token)> = Vec::new();
        for (key, column) in self.keyed_columns() {
            let numbers = self.distinct_numbers(column, all_words)?;
            let (values, cost) = match (column.kind, distinct_values(column)) {
                (_, Some((_, count))) if count as usize > allowed => (None, 1),
                (Some(CellKind::Str), Some(strings)) => {
                    let (values, words) = self.string_tokens(key, strings, all_words)?.unzip();
                    lists.push((words.flatten(), SECONDARY_TOKEN_COST, Token::unlisted_words(key)));
                    (values, 1)
                }
                (None, Some(values)) => (self.mixed_tokens(key, values)?, 1),
                (Some(CellKind::Int), _) => (numbers.map(|numbers| int_tokens(key, &numbers)), SECONDARY_TOKEN_COST),
                _ => (None, 1),
            };
            let has_added_words = column.kind == Some(CellKind::Str) && values.is_some();
            if !has_added_words {
                self.add_column_words(column, all_words)?;
            }
            lists.push((values, cost, Token::wildcard(key)));
        }
        lists.sort_by_key(|(list, cost, _)| list.as_ref().map(|list| list.len() * cost));
        for (list, _, substitute) in lists {
            match list {
                Some(list) if list.len() <= allowed => {
                    allowed -= list.len();
                    tokens.extend(list);
                }
                _ => tokens.push(substitute),
            }
        }
        Ok(())
    }

    fn keyed_columns(&self) -> Vec<(&str, &ColumnMeta)> {
        let columns = &self.header.columns;
        let mut keyed = vec![(SPAN_NAME_KEY, &columns.span.name)];
        for table in [&columns.spans, &columns.events, &columns.links] {
            for column in &table.columns {
                match &column.field {
                    ColumnField::Attr(key) => keyed.push((key.as_str(), column)),
                    ColumnField::StatusMessage => keyed.push((STATUS_MESSAGE_KEY, column)),
                    _ => {}
                }
            }
        }
        keyed
    }

    /// Returns `None` if the strings are too large.
    fn string_tokens(
        &self,
        key: &str,
        strings: DistinctValues<'_>,
        all_words: &mut BlockWords,
    ) -> Result<Option<StringTokens>, StorageError> {
        // The words of URLs and ids would double their tokens, and such values are searched for as a whole.
        let mut is_text = false;
        let (stream, count) = strings;
        self.for_each_value((stream, count.min(STRINGS_PER_READ)), |text| {
            is_text = is_text || text.contains(&b' ');
        })?;
        let mut words = is_text.then(WordCollector::default);
        let mut values = vec![Token::any_string(key)];
        let is_complete = self.for_each_value(strings, |text| {
            values.push(Token::string(key, text));
            match &mut words {
                Some(words) => words.add(key, text, all_words),
                None => all_words.add_text(text),
            }
        })?;
        if !is_complete {
            all_words.give_up();
        }
        Ok(is_complete.then(|| (values, words.and_then(WordCollector::finish))))
    }

    /// Returns the tokens of a column with several types, or `None` if its values are too large.
    fn mixed_tokens(&self, key: &str, values: DistinctValues<'_>) -> Result<Option<Vec<Token>>, StorageError> {
        let mut tokens = Vec::new();
        let is_complete = self.for_each_value(values, |bytes| match decode_mixed(bytes) {
            Ok(value) => add_value_tokens(key, &value, &mut tokens),
            // A query then reads the column, and reports the damage.
            Err(_) => tokens.push(Token::wildcard(key)),
        })?;
        tokens.sort_unstable();
        tokens.dedup();
        Ok(is_complete.then_some(tokens))
    }

    /// Returns the distinct bit patterns of a column of integers, doubles or bools, and adds their words. Returns
    /// `None` for other columns, and if neither tokens nor words need them.
    fn distinct_numbers(
        &self,
        column: &ColumnMeta,
        all_words: &mut BlockWords,
    ) -> Result<Option<Vec<u64>>, StorageError> {
        let ColumnData::Numbers(stream) = &column.data else {
            return Ok(None);
        };
        let kind = column.kind.unwrap_or(CellKind::Int);
        if kind != CellKind::Int && !all_words.needs_numbers() {
            return Ok(None);
        }
        let mut numbers = PageReader::new(self, CachePolicy::NoFill).read_all_ints(stream)?;
        numbers.sort_unstable();
        numbers.dedup();
        for bits in &numbers {
            all_words.add_value(&value_from_bits(kind, *bits));
        }
        Ok(Some(numbers))
    }

    /// Calls `visit` with the bytes of each value. Stops and returns false if they are too large.
    fn for_each_value(
        &self,
        (stream, count): DistinctValues<'_>,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, StorageError> {
        // A reader keeps the pages that it has decoded, so each column gets its own.
        let mut pages = PageReader::new(self, CachePolicy::NoFill);
        let mut bytes = 0;
        for first in (0..count).step_by(STRINGS_PER_READ as usize) {
            pages.for_each_string(stream, first..count.min(first + STRINGS_PER_READ), |value| {
                bytes += value.len();
                visit(value);
            })?;
            if bytes > MAX_COLUMN_BYTES {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A stream, and how many of its first values include all of them.
type DistinctValues<'h> = (&'h StringStream, u32);

/// The tokens of a column's strings, and those of their words if these are listed.
type StringTokens = (Vec<Token>, Option<Vec<Token>>);

/// Returns `None` unless the column stores byte strings.
fn distinct_values(column: &ColumnMeta) -> Option<DistinctValues<'_>> {
    let (ColumnData::Texts(stream) | ColumnData::Dict { dict: stream, .. }) = &column.data else {
        return None;
    };
    let count = match stream.encoding {
        StringEncoding::Const(_) => 1,
        StringEncoding::Paged => stream.count,
    };
    Some((stream, count))
}

/// Adds the words of one stored value of a column.
fn add_stored_words(column: &ColumnMeta, bytes: &[u8], all_words: &mut BlockWords) -> Result<(), ProtobufError> {
    match (&column.field, column.kind) {
        (ColumnField::Spill, _) => {
            for attribute in spilled_attributes(bytes) {
                all_words.add_value(&decode::value(&attribute?.value)?);
            }
        }
        (_, Some(CellKind::Str)) => all_words.add_text(bytes),
        (_, Some(kind)) => all_words.add_value(&decode_byte_string(kind, bytes)?),
        (_, None) => all_words.add_value(&decode_mixed(bytes)?),
    }
    Ok(())
}

fn int_tokens(key: &str, numbers: &[u64]) -> Vec<Token> {
    let tokens = numbers.iter().map(|bits| Token::int(key, bits.cast_signed().into()));
    tokens.chain([Token::any_int(key)]).collect()
}

fn add_value_tokens(key: &str, value: &AttrValue, tokens: &mut Vec<Token>) {
    match value {
        AttrValue::Str(text) => tokens.extend([
            Token::any_string(key),
            Token::unlisted_words(key),
            Token::string(key, text.as_bytes()),
        ]),
        AttrValue::Int(number) => tokens.extend([Token::any_int(key), Token::int(key, (*number).into())]),
        _ => tokens.push(Token::wildcard(key)),
    }
}
