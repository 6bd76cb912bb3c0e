//! Fits the texts of a transcript into a size budget. Every text is included, and the longest ones are truncated.

use super::{TranscriptDetail, TranscriptEntry, TranscriptEvent};
use common_model::ids::{SpanId, TraceId};
use serde::Serialize;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Byte budget for all texts together. It is only exceeded if there are so many that each is already at the minimum.
const TOTAL_TEXT_BYTES: usize = 600_000;
const MAX_EXCERPT_BYTES: usize = 20_000;
const MIN_EXCERPT_BYTES: usize = 100;

/// A text, possibly truncated.
#[derive(Debug, Serialize)]
pub struct TextExcerpt {
    pub text: Arc<str>,
    /// Only set if the text is truncated
    #[serde(skip_serializing_if = "Option::is_none")]
    pub whole: Option<FullTextRef>,
    #[serde(skip)]
    from: (TraceId, SpanId),
}

/// The parameters with which to request the full version of a truncated text.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FullTextRef {
    pub trace_id: String,
    pub span_id: String,
    pub hash: String,
    pub bytes: usize,
}

impl TextExcerpt {
    pub(super) fn new(text: &Arc<str>, source_span: (TraceId, SpanId)) -> Self {
        Self {
            text: text.clone(),
            whole: None,
            from: source_span,
        }
    }

    fn truncate(&mut self, max_bytes: usize) {
        if self.text.len() > max_bytes {
            self.whole = Some(FullTextRef {
                trace_id: self.from.0.to_string(),
                span_id: self.from.1.to_string(),
                hash: text_hash(&self.text),
                bytes: self.text.len(),
            });
            self.text = prefix(&self.text, max_bytes).into();
        }
    }
}

/// Returns a hash that identifies a text within its span.
pub(super) fn text_hash(text: &str) -> String {
    format!("{:016x}", xxh3_64(text.as_bytes()))
}

/// Truncates a name or remark to about `max_bytes`, and appends an ellipsis if it was longer.
pub(super) fn ellipsize(text: &Arc<str>, max_bytes: usize) -> Arc<str> {
    if text.len() > max_bytes {
        format!("{}…", prefix(text, max_bytes)).into()
    } else {
        text.clone()
    }
}

fn prefix(text: &str, max_bytes: usize) -> &str {
    (0..=max_bytes)
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
}

/// Truncates all texts to the greatest length at which they fit into the budget together.
pub(super) fn fit_to_budget(entries: &mut [TranscriptEntry], detail: TranscriptDetail) {
    let max_bytes = match detail {
        TranscriptDetail::Calls => MIN_EXCERPT_BYTES,
        TranscriptDetail::Messages => MAX_EXCERPT_BYTES,
    };
    let mut excerpts: Vec<&mut TextExcerpt> = entries.iter_mut().flat_map(excerpts_of).flatten().collect();
    excerpts.sort_by_key(|excerpt| excerpt.text.len());
    let mut budget = TOTAL_TEXT_BYTES;
    let count = excerpts.len();
    for (index, excerpt) in excerpts.into_iter().enumerate() {
        excerpt.truncate((budget / (count - index)).clamp(MIN_EXCERPT_BYTES, max_bytes));
        budget = budget.saturating_sub(excerpt.text.len());
    }
}

fn excerpts_of(entry: &mut TranscriptEntry) -> [Option<&mut TextExcerpt>; 3] {
    match &mut entry.what {
        TranscriptEvent::Text { said, .. }
        | TranscriptEvent::Reasoning { said, .. }
        | TranscriptEvent::Attachment { said, .. } => [Some(said), None, None],
        TranscriptEvent::Tool(tool) => [tool.arguments.as_mut(), tool.result.as_mut(), tool.told.as_mut()],
        TranscriptEvent::Agent { .. } | TranscriptEvent::Call(_) | TranscriptEvent::Failure { .. } => {
            [None, None, None]
        }
    }
}
