//! Decides which parts of a model call's input are new. Comparing with the previous call is not enough: histories get
//! truncated at the front or summarized, agents take turns, and users say "yes" twice. So the decision is based on how
//! often and how recently each part has been shown.

use super::content::InternedPart;
use hashbrown::HashMap;
use std::sync::Arc;
use vtselect_genai::messages::MessageSpeaker;

/// A logical clock that counts the parts shown so far.
pub(super) type PartSequence = usize;

/// Tracks which message parts the transcript has already shown.
#[derive(Default)]
pub(super) struct MessageHistory {
    /// For each part key, how often it was shown and when it was last shown
    shown: HashMap<u64, (usize, PartSequence)>,
    now: PartSequence,
}

impl MessageHistory {
    pub(super) fn now(&self) -> PartSequence {
        self.now
    }

    pub(super) fn record_shown(&mut self, part: &InternedPart) {
        self.now += 1;
        let (occurrences, last) = self.shown.entry(part.key).or_default();
        (*occurrences, *last) = (*occurrences + 1, self.now);
    }

    pub(super) fn is_shown_since(&self, part: &InternedPart, sequence: PartSequence) -> bool {
        self.lookup(part).1 > sequence
    }

    /// Returns for each input part whether it is new. `scope_start` is when the trace, or the enclosing tool call,
    /// began.
    pub(super) fn mark_new_parts(&self, input: &[Arc<InternedPart>], scope_start: PartSequence) -> Vec<bool> {
        let mut occurrences: HashMap<u64, usize> = HashMap::new();
        let exceeds_shown_count = |part: &Arc<InternedPart>| {
            let occurrences = occurrences.entry(part.key).or_default();
            *occurrences += 1;
            *occurrences > self.lookup(part).0
        };
        let mut is_new: Vec<bool> = input.iter().map(exceeds_shown_count).collect();

        // Parts after the last assistant message are new, unless they were shown after that message.
        if let Some(last_answer) = input
            .iter()
            .rposition(|interned| interned.part.speaker == MessageSpeaker::Assistant)
        {
            let answered_at = if is_new[last_answer] {
                self.now
            } else {
                self.lookup(&input[last_answer]).1
            };
            for (is_new, part) in is_new.iter_mut().zip(input).skip(last_answer + 1) {
                *is_new |= part.is_dialogue() && !self.is_shown_since(part, answered_at);
            }
        }

        // The same question in another trace or tool call is a new question. Within the same one, it is only a retry.
        let trailing_user_parts = input
            .iter()
            .rev()
            .take_while(|interned| interned.part.speaker == MessageSpeaker::User);
        let question_start = input.len() - trailing_user_parts.count();
        let is_covered = |index: usize| is_new[index] || self.is_shown_since(&input[index], scope_start);
        if !(question_start..input.len()).any(is_covered) {
            is_new[question_start..].fill(true);
        }
        is_new
    }

    fn lookup(&self, part: &InternedPart) -> (usize, PartSequence) {
        self.shown.get(&part.key).copied().unwrap_or_default()
    }
}

/// Returns how many leading parts of an input are history: those up to the last assistant or tool message before the
/// user's last message.
pub(super) fn history_len(input: &[Arc<InternedPart>]) -> usize {
    let last_user_part = input
        .iter()
        .rposition(|interned| interned.part.speaker == MessageSpeaker::User);
    let is_assistant_or_tool = |interned: &Arc<InternedPart>| {
        matches!(interned.part.speaker, MessageSpeaker::Assistant | MessageSpeaker::Tool)
    };
    let last_answer = input[..last_user_part.unwrap_or_default()]
        .iter()
        .rposition(is_assistant_or_tool);
    last_answer.map_or(0, |last_answer| last_answer + 1)
}
