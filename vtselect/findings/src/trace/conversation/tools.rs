//! A tool call appears in up to three spans: a model call requests it, the tool's own span executes it, and the next
//! model call carries its result. This module matches them to one transcript entry, by call id or else by name and
//! order.

use super::excerpt::TextExcerpt;
use super::{ToolCall, TranscriptEntry, TranscriptEvent};
use std::cmp::Reverse;
use std::sync::Arc;
use vtselect_genai::messages::MessageSpeaker;

/// Calls without a span never complete, so the oldest open calls are dropped above this limit.
const MAX_OPEN_CALLS: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ToolCallStage {
    Requested,
    Executed,
    Returned,
}

/// One span's reference to a tool call. Each string is empty if the span does not provide it.
pub(super) struct ToolCallMention<'a> {
    pub(super) stage: ToolCallStage,
    pub(super) id: &'a Arc<str>,
    pub(super) name: &'a str,
    pub(super) arguments: &'a str,
    /// Index of the entry of the enclosing tool call
    pub(super) enclosing_tool: Option<usize>,
}

/// A tool call that has not been seen in all stages yet.
struct OpenToolCall {
    entry: usize,
    id: Arc<str>,
    /// Equal for all calls requested by the same model response
    round: usize,
    stages: Vec<ToolCallStage>,
}

#[derive(Default)]
pub(super) struct ToolCallMatcher {
    calls: Vec<OpenToolCall>,
    round: usize,
}

impl ToolCallMatcher {
    /// Must be called once for each model call.
    pub(super) fn next_round(&mut self) {
        self.round += 1;
    }

    pub(super) fn open(&mut self, entry: usize, mention: &ToolCallMention<'_>) {
        if self.calls.len() == MAX_OPEN_CALLS {
            self.calls.remove(0);
        }
        self.calls.push(OpenToolCall {
            entry,
            id: mention.id.clone(),
            round: self.round,
            stages: vec![mention.stage],
        });
    }

    /// Returns the entry of the open call that best matches `mention`, and records that the call has reached its stage.
    pub(super) fn match_mention(
        &mut self,
        mention: &ToolCallMention<'_>,
        entries: &[TranscriptEntry],
    ) -> Option<usize> {
        let candidates = self.calls.iter().enumerate().filter_map(|(index, call)| {
            let score = call.match_score(mention, &entries[call.entry])?;
            Some((score, Reverse(index)))
        });
        let (_, Reverse(index)) = candidates.max()?;
        let call = &mut self.calls[index];
        call.stages.push(mention.stage);
        if call.id.is_empty() {
            call.id = mention.id.clone();
        }
        let entry = call.entry;
        if call.stages.len() == 3 {
            self.calls.remove(index);
        }
        Some(entry)
    }
}

impl OpenToolCall {
    /// Returns how well the call matches `mention`; greater is better. `None` if it cannot match.
    fn match_score(&self, mention: &ToolCallMention<'_>, entry: &TranscriptEntry) -> Option<(bool, usize, bool)> {
        let TranscriptEvent::Tool(tool) = &entry.what else {
            return None;
        };
        let have_ids = !self.id.is_empty() && !mention.id.is_empty();
        let is_different_call = (have_ids && self.id != *mention.id)
            || (!tool.name.is_empty() && !mention.name.is_empty() && *tool.name != *mention.name);
        // Without ids, only match a call of the same agent that is still waiting for its result.
        let is_unreliable =
            !have_ids && (entry.within != mention.enclosing_tool || self.stages.contains(&ToolCallStage::Returned));
        if self.stages.contains(&mention.stage) || is_different_call || is_unreliable {
            return None;
        }
        let arguments = tool.arguments.as_ref().map_or("", |arguments| &*arguments.text);
        let without_whitespace = |text| str::bytes(text).filter(|byte| !byte.is_ascii_whitespace());
        let has_same_arguments = without_whitespace(arguments).eq(without_whitespace(mention.arguments));
        Some((have_ids, self.round, has_same_arguments))
    }
}

impl ToolCall {
    /// Sets the result recorded by the tool's span. The result passed to the model may already be set, because the
    /// tool's span need not start before the model call that carries its result.
    pub(super) fn set_span_result(&mut self, result: TextExcerpt) {
        let passed_result = self.result.replace(result);
        if let Some(passed_result) = passed_result {
            self.set_passed_result(passed_result);
        }
    }

    pub(super) fn set_passed_result(&mut self, passed_result: TextExcerpt) {
        match &self.result {
            None => self.result = Some(passed_result),
            Some(result) if is_equivalent(&result.text, &passed_result.text) => {}
            Some(_) => self.told = Some(passed_result),
        }
    }
}

/// True if both are equal as trimmed text or as JSON.
fn is_equivalent(a: &str, b: &str) -> bool {
    let json = |text| serde_json::from_str::<serde_json::Value>(text).ok();
    a.trim() == b.trim() || json(a).is_some_and(|a| Some(a) == json(b))
}

/// A tool that calls an agent returns that agent's answer, which is already in the transcript. Removes such duplicate
/// results.
pub(super) fn omit_duplicate_results(entries: &mut [TranscriptEntry]) {
    for index in 0..entries.len() {
        let (tool_entry, answer) = match (entries[index].within, &entries[index].what) {
            (Some(tool_entry), TranscriptEvent::Text { speaker, said: excerpt })
                if *speaker == MessageSpeaker::Assistant =>
            {
                (tool_entry, excerpt.text.clone())
            }
            _ => continue,
        };
        if let TranscriptEvent::Tool(tool) = &mut entries[tool_entry].what
            && tool
                .result
                .take_if(|result| is_equivalent(&result.text, &answer))
                .is_some()
        {
            tool.result_is_answer = true;
        }
    }
}
