//! Texts of a transcript, and how they share its size: each is there, and the longest ones give way.

use super::{Detail, Entry, Happening};
use common::ids::{SpanId, TraceId};
use serde::Serialize;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Bytes of all texts together, unless they are so many that each has no more than the shortest.
const ALL_TEXTS: usize = 600_000;
const LONGEST: usize = 20_000;
const SHORTEST: usize = 100;

/// A text or its beginning.
#[derive(Debug, Serialize)]
pub struct Excerpt {
    pub text: Arc<str>,
    /// Only if it is cut
    #[serde(skip_serializing_if = "Option::is_none")]
    pub whole: Option<WholeText>,
    #[serde(skip)]
    from: (TraceId, SpanId),
}

/// How to ask for all of a text.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WholeText {
    pub trace_id: String,
    pub span_id: String,
    pub hash: String,
    pub bytes: usize,
}

impl Excerpt {
    pub(super) fn new(text: &Arc<str>, from: (TraceId, SpanId)) -> Self {
        Self {
            text: text.clone(),
            whole: None,
            from,
        }
    }

    fn cut(&mut self, most: usize) {
        if self.text.len() > most {
            self.whole = Some(WholeText {
                trace_id: self.from.0.to_string(),
                span_id: self.from.1.to_string(),
                hash: hash_of(&self.text),
                bytes: self.text.len(),
            });
            self.text = beginning(&self.text, most).into();
        }
    }
}

/// Tells a text from the others of its span.
pub(super) fn hash_of(text: &str) -> String {
    format!("{:016x}", xxh3_64(text.as_bytes()))
}

/// A name or a remark of at most about `most` bytes.
pub(super) fn shortened(text: &Arc<str>, most: usize) -> Arc<str> {
    match text.len() > most {
        true => format!("{}…", beginning(text, most)).into(),
        false => text.clone(),
    }
}

fn beginning(text: &str, most: usize) -> &str {
    (0..=most).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Cuts all texts to the greatest length at which they fit together.
pub(super) fn fit(entries: &mut [Entry], detail: Detail) {
    let longest = match detail {
        Detail::Calls => SHORTEST,
        Detail::Messages => LONGEST,
    };
    let mut excerpts: Vec<&mut Excerpt> = entries.iter_mut().flat_map(excerpts_of).flatten().collect();
    excerpts.sort_by_key(|excerpt| excerpt.text.len());
    let (mut room, count) = (ALL_TEXTS, excerpts.len());
    for (at, excerpt) in excerpts.into_iter().enumerate() {
        excerpt.cut((room / (count - at)).clamp(SHORTEST, longest));
        room = room.saturating_sub(excerpt.text.len());
    }
}

fn excerpts_of(entry: &mut Entry) -> [Option<&mut Excerpt>; 3] {
    match &mut entry.what {
        Happening::Text { said, .. } | Happening::Reasoning { said, .. } | Happening::Attachment { said, .. } => {
            [Some(said), None, None]
        }
        Happening::Tool(tool) => [tool.arguments.as_mut(), tool.result.as_mut(), tool.told.as_mut()],
        Happening::Agent { .. } | Happening::Call(_) | Happening::Failure { .. } => [None, None, None],
    }
}
