//! One tool call is known from up to three spans: a model asks for it, the tool's own span runs it, and the next call of the model
//! brings the result. This finds the entry that they share: by the call's id, or else by name and order.

use super::excerpt::Excerpt;
use super::{Entry, Happening, ToolCall};
use crate::genai::messages::Speaker;
use std::cmp::Reverse;
use std::sync::Arc;

/// Calls without a span stay open for ever: the oldest are forgotten.
const MAX_OPEN: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Asked,
    Run,
    Answered,
}

/// What a span says of a call. Each text is empty where it does not.
pub(super) struct Mention<'a> {
    pub(super) stage: Stage,
    pub(super) id: &'a Arc<str>,
    pub(super) name: &'a str,
    pub(super) arguments: &'a str,
    /// The entry of the tool during which it is said
    pub(super) within: Option<usize>,
}

/// A call of which some stage is still to come.
struct OpenCall {
    entry: usize,
    id: Arc<str>,
    /// Calls that one answer asked for have the same
    round: usize,
    stages: Vec<Stage>,
}

#[derive(Default)]
pub(super) struct OpenCalls {
    calls: Vec<OpenCall>,
    round: usize,
}

impl OpenCalls {
    /// To be called for each model call.
    pub(super) fn next_round(&mut self) {
        self.round += 1;
    }

    pub(super) fn open(&mut self, entry: usize, mention: &Mention<'_>) {
        if self.calls.len() == MAX_OPEN {
            self.calls.remove(0);
        }
        self.calls.push(OpenCall {
            entry,
            id: mention.id.clone(),
            round: self.round,
            stages: vec![mention.stage],
        });
    }

    /// The entry of the call that is meant, which has passed this stage from now on.
    pub(super) fn meant(&mut self, mention: &Mention<'_>, entries: &[Entry]) -> Option<usize> {
        let fitting = self.calls.iter().enumerate().filter_map(|(at, call)| {
            let fit = call.fit(mention, &entries[call.entry])?;
            Some((fit, Reverse(at)))
        });
        let (_, Reverse(at)) = fitting.max()?;
        let call = &mut self.calls[at];
        call.stages.push(mention.stage);
        if call.id.is_empty() {
            call.id = mention.id.clone();
        }
        let entry = call.entry;
        if call.stages.len() == 3 {
            self.calls.remove(at);
        }
        Some(entry)
    }
}

impl OpenCall {
    /// Greater is better; nothing if it cannot be meant.
    fn fit(&self, mention: &Mention<'_>, entry: &Entry) -> Option<(bool, usize, bool)> {
        let Happening::Tool(tool) = &entry.what else {
            return None;
        };
        let have_ids = !self.id.is_empty() && !mention.id.is_empty();
        let is_other = (have_ids && self.id != *mention.id)
            || (!tool.name.is_empty() && !mention.name.is_empty() && *tool.name != *mention.name);
        // Without ids, only a call of the same agent that still waits for its result is taken for the same.
        let is_guess = !have_ids && (entry.within != mention.within || self.stages.contains(&Stage::Answered));
        if self.stages.contains(&mention.stage) || is_other || is_guess {
            return None;
        }
        let arguments = tool.arguments.as_ref().map_or("", |arguments| &*arguments.text);
        let without_blanks = |text| str::bytes(text).filter(|byte| !byte.is_ascii_whitespace());
        let has_same_arguments = without_blanks(arguments).eq(without_blanks(mention.arguments));
        Some((have_ids, self.round, has_same_arguments))
    }
}

impl ToolCall {
    /// What the tool's span says. The model may have been told before: a span need not begin before the call that brings its result.
    pub(super) fn gave(&mut self, result: Excerpt) {
        let told = self.result.replace(result);
        if let Some(told) = told {
            self.was_told(told);
        }
    }

    pub(super) fn was_told(&mut self, told: Excerpt) {
        match &self.result {
            None => self.result = Some(told),
            Some(result) if is_same(&result.text, &told.text) => {}
            Some(_) => self.told = Some(told),
        }
    }
}

/// As texts or as JSON.
fn is_same(a: &str, b: &str) -> bool {
    let json = |text| serde_json::from_str::<serde_json::Value>(text).ok();
    a.trim() == b.trim() || json(a).is_some_and(|a| Some(a) == json(b))
}

/// A tool that asks an agent gives that one's answer, which is then there already.
pub(super) fn leave_out_answers(entries: &mut [Entry]) {
    for at in 0..entries.len() {
        let (within, said) = match (entries[at].within, &entries[at].what) {
            (Some(within), Happening::Text { speaker, said }) if *speaker == Speaker::Assistant => {
                (within, said.text.clone())
            }
            _ => continue,
        };
        if let Happening::Tool(tool) = &mut entries[within].what
            && tool.result.take_if(|result| is_same(&result.text, &said)).is_some()
        {
            tool.result_is_answer = true;
        }
    }
}
