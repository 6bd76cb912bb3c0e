//! `unpack_words`: returns the words of a string as a JSON array.

use std::collections::HashSet;

use super::per_block::derive_column;
use crate::ast::pipes;
use crate::exec::{RowBlock, json};
use crate::is_word_char;

pub(super) fn apply(args: &pipes::UnpackWordsPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.from, &args.result, |value| {
        let words = value.split(|c| !is_word_char(c)).filter(|word| !word.is_empty());
        if args.drop_duplicates {
            let mut seen = HashSet::new();
            json::encode_array(words.filter(|word| seen.insert(*word))).into()
        } else {
            json::encode_array(words).into()
        }
    });
}
