//! Goes through traces in the order of their trees, and writes down what happened. So agents that work side by side each stay in one
//! piece.

use super::super::outline::Outline;
use super::super::tree::Tree;
use super::behind::{Behind, causes};
use super::excerpt::{Excerpt, fit, shortened};
use super::news::{Moment, News, history_in};
use super::notes::{KnownPart, LONGEST_NAME, Note, Notes, TraceNotes};
use super::tools::{Mention, OpenCalls, Stage, leave_out_answers};
use super::{Entry, Happening, MAX_ENTRIES, ModelCall, ToolCall, Transcript, Turn};
use crate::genai::Role;
use crate::genai::messages::Content;
use common::contract::QueryError;
use common::schedule::give_way;
use common::span::SpanKind;
use hashbrown::HashMap;
use std::sync::Arc;

/// Tools within more tools than these stand beside the last one.
const DEEPEST: usize = 8;
const MAX_CONVERSATIONS: usize = 3;

pub(super) fn transcript(mut outlines: Vec<Outline>, mut notes: Notes) -> Result<Transcript, QueryError> {
    outlines.sort_by_key(|outline| (outline.origin, outline.id));
    let (mut written, mut turns) = (Written::default(), Vec::new());
    for outline in &outlines {
        let trace = notes.traces.remove(&outline.id).unwrap_or_default();
        turns.push(TraceWalk::turn(outline, &trace, turns.len(), &mut written)?);
    }
    let mut entries = written.entries;
    leave_out_answers(&mut entries);
    fit(&mut entries, notes.detail);
    Ok(Transcript {
        usage: notes.usage,
        turns,
        entries,
        ..Transcript::default()
    })
}

/// What goes on from one trace to the next.
#[derive(Default)]
struct Written {
    entries: Vec<Entry>,
    news: News,
    calls: OpenCalls,
}

/// What a span has from those above it.
#[derive(Clone, Default)]
struct Surroundings {
    /// The entry of the nearest tool, how many tools there are, and when it or else the trace began
    within: Option<usize>,
    depth: usize,
    began: Moment,
    agent: Option<Arc<str>>,
    /// The span of the nearest tool, unless a model or an agent is nearer
    tool: Option<usize>,
    /// When the model call above began. Two instrumentations may record one call, one within the other.
    call_began: Option<Moment>,
}

/// What is below a span.
#[derive(Clone, Copy, Default)]
struct Below {
    spans: usize,
    has_actor: bool,
    has_content: bool,
    has_failed_actor: bool,
}

struct TraceWalk<'a> {
    outline: &'a Outline,
    notes: &'a TraceNotes,
    below: Vec<Below>,
    turn: usize,
    written: &'a mut Written,
    left_out: usize,
    /// By the span of a tool: its entry, and the spans behind it
    tools: HashMap<usize, (usize, Vec<usize>)>,
}

impl<'a> TraceWalk<'a> {
    fn turn(outline: &Outline, notes: &TraceNotes, turn: usize, written: &mut Written) -> Result<Turn, QueryError> {
        let tree = Tree::of(&outline.spans);
        let mut walk = TraceWalk {
            outline,
            notes,
            below: below(outline, &tree, notes),
            turn,
            written,
            left_out: 0,
            tools: HashMap::new(),
        };
        walk.all(&tree)?;
        let (root, left_out) = (tree.main_root(&outline.spans), walk.left_out);
        Ok(Turn {
            trace_id: outline.id.to_string(),
            start: outline.origin.0.to_string(),
            duration: outline.spans[root].duration,
            service: shortened(outline.service(root), LONGEST_NAME),
            name: shortened(outline.name(root), LONGEST_NAME),
            failed: outline.spans[root].is_failed(),
            conversations: conversations(outline, notes),
            usage: notes.usage,
            left_out,
        })
    }

    fn all(&mut self, tree: &Tree) -> Result<(), QueryError> {
        let top = Surroundings {
            began: self.written.news.now(),
            ..Surroundings::default()
        };
        // The way down to the span: each with the place of its last descendant, and with what its children have from it.
        let mut way: Vec<(usize, usize, Surroundings)> = Vec::new();
        for (at, &span) in tree.order.iter().enumerate() {
            give_way()?;
            let around = way.last().map_or(&top, |(.., around)| around).clone();
            way.push((span, at + self.below[span].spans, self.enter(span, around)));
            while let Some((span, _, around)) = way.pop_if(|(_, last, _)| *last == at) {
                self.leave(span, &around);
            }
        }
        let causes = causes(self.outline, tree);
        for (span, (entry, below)) in std::mem::take(&mut self.tools) {
            let behind = Behind::of(self.outline, span, &below, causes[span]);
            if let Some(tool) = self.tool_at(entry) {
                tool.behind = behind;
            }
        }
        Ok(())
    }

    fn note(&self, span: usize) -> Option<&'a Note> {
        self.notes.spans.get(&self.outline.spans[span].id)
    }

    fn enter(&mut self, span: usize, around: Surroundings) -> Surroundings {
        match self.note(span).map(|note| (note, note.reading.role)) {
            Some((note, Role::Model)) => self.model(span, note, around),
            Some((note, Role::Agent)) => self.agent(span, note, around),
            Some((note, Role::Tool)) if !self.is_other_end(note, &around) => self.tool(span, note, around),
            _ => {
                let is_scaffold = self.below[span].has_actor && self.outline.spans[span].kind == SpanKind::INTERNAL;
                if let Some((_, behind)) = around.tool.and_then(|tool| self.tools.get_mut(&tool)) {
                    behind.extend((!is_scaffold).then_some(span));
                }
                around
            }
        }
    }

    /// A tool's client and its server may both say that they run it.
    fn is_other_end(&self, note: &Note, around: &Surroundings) -> bool {
        let above = around.tool.and_then(|tool| self.note(tool));
        above.is_some_and(|above| above.reading.tool == note.reading.tool)
    }

    fn model(&mut self, span: usize, note: &Note, around: Surroundings) -> Surroundings {
        let call_began = around.call_began.or(Some(self.written.news.now()));
        let repeated = self.input(span, note, &around);
        let reading = &note.reading;
        let call = ModelCall {
            operation: name(reading.operation.as_ref()),
            model: name(reading.model.as_ref()),
            agent: name(reading.agent.as_ref()).or_else(|| around.agent.clone()),
            tokens: reading.tokens,
            cost: reading.cost,
            duration: self.outline.spans[span].duration,
            first_token_seconds: reading.first_token_seconds,
            repeated,
            has_content: note.has_content(),
            is_cut: note.is_cut,
            finish_reason: note.finish_reason.clone(),
            failure: note.failure.clone(),
        };
        self.push(span, &around, false, Happening::Call(call));
        self.output(span, note, &around);
        Surroundings {
            tool: None,
            call_began,
            ..around
        }
    }

    /// An agent's own messages count only where its model calls have none: they would say the same again.
    fn agent(&mut self, span: usize, note: &Note, around: Surroundings) -> Surroundings {
        let agent = name(note.reading.agent.as_ref());
        if let Some(name) = agent.clone().filter(|_| agent != around.agent) {
            self.push(span, &around, false, Happening::Agent { name });
        }
        if !self.below[span].has_content {
            self.input(span, note, &around);
        }
        Surroundings {
            tool: None,
            agent: agent.or(around.agent),
            ..around
        }
    }

    fn leave(&mut self, span: usize, around: &Surroundings) {
        let Some(note) = self.note(span).filter(|note| note.reading.role == Role::Agent) else {
            return;
        };
        if !self.below[span].has_content {
            self.output(span, note, around);
        }
        if let Some(failure) = note.failure.clone().filter(|_| !self.below[span].has_failed_actor) {
            self.push(span, around, false, Happening::Failure { failure });
        }
    }

    fn tool(&mut self, span: usize, note: &Note, around: Surroundings) -> Surroundings {
        let own = self.outline.spans[span];
        let name = name(note.reading.tool.as_ref().or(Some(self.outline.name(span)))).unwrap_or_default();
        let mention = Mention {
            stage: Stage::Run,
            id: &note.tool.id,
            name: &name,
            arguments: note.tool.arguments.as_deref().unwrap_or_default(),
            within: around.within,
        };
        let Some(entry) = self.tool_entry(span, &mention, &around, false) else {
            return Surroundings { tool: None, ..around };
        };
        // It may have been asked for in the trace before.
        let written = &mut self.written.entries[entry];
        (written.turn, written.span) = (self.turn, own.id.to_string());
        (written.within, written.earlier) = (around.within, false);
        let from = (self.outline.id, own.id);
        if let Some(tool) = self.tool_at(entry) {
            (tool.duration, tool.failure) = (Some(own.duration), note.failure.clone());
            let arguments = note.tool.arguments.as_ref().map(|text| Excerpt::new(text, from));
            tool.arguments = tool.arguments.take().or(arguments);
            if let Some(result) = &note.tool.result {
                tool.gave(Excerpt::new(result, from));
            }
        }
        self.tools.insert(span, (entry, Vec::new()));
        Surroundings {
            within: if around.depth < DEEPEST {
                Some(entry)
            } else {
                around.within
            },
            depth: around.depth + 1,
            began: self.written.news.now(),
            tool: Some(span),
            call_began: None,
            agent: around.agent,
        }
    }

    /// Writes what is new, and gives the number of the other parts.
    fn input(&mut self, span: usize, note: &Note, around: &Surroundings) -> usize {
        let new = self.written.news.in_input(&note.input, around.began);
        let history = history_in(&note.input);
        // Where a history only goes on, what is new in it is no less news than the rest.
        let is_first = !(note.input.iter().zip(&new).take(history)).any(|(known, new)| !new && known.is_dialogue());
        for (at, part) in note.input.iter().enumerate().filter(|(at, _)| new[*at]) {
            self.part(span, part, around, is_first && at < history && part.is_dialogue());
        }
        new.iter().filter(|new| !**new).count()
    }

    fn output(&mut self, span: usize, note: &Note, around: &Surroundings) {
        self.written.calls.next_round();
        for part in &note.output {
            if !(around.call_began).is_some_and(|began| self.written.news.is_shown_since(part, began)) {
                self.part(span, part, around, false);
            }
        }
    }

    fn part(&mut self, span: usize, known: &KnownPart, around: &Surroundings, earlier: bool) {
        self.written.news.show(known);
        let said = Excerpt::new(&known.part.text, (self.outline.id, self.outline.spans[span].id));
        let speaker = known.part.speaker;
        let what = match &known.part.content {
            Content::Text => Happening::Text { speaker, said },
            Content::Reasoning => Happening::Reasoning { speaker, said },
            Content::Attachment => Happening::Attachment { speaker, said },
            Content::ToolCall { id, name } => {
                let mention = Mention {
                    stage: Stage::Asked,
                    id,
                    name: &shortened(name, LONGEST_NAME),
                    arguments: &known.part.text,
                    within: around.within,
                };
                let entry = self.tool_entry(span, &mention, around, earlier);
                if let Some(tool) = entry
                    .and_then(|entry| self.tool_at(entry))
                    .filter(|_| !said.text.is_empty())
                {
                    tool.arguments = Some(said);
                }
                return;
            }
            Content::ToolResult { id } => {
                let mention = Mention {
                    stage: Stage::Answered,
                    id,
                    name: "",
                    arguments: "",
                    within: around.within,
                };
                let entry = self.tool_entry(span, &mention, around, earlier);
                if let Some(tool) = entry.and_then(|entry| self.tool_at(entry)) {
                    tool.was_told(said);
                }
                return;
            }
        };
        self.push(span, around, earlier, what);
    }

    /// The entry that the call has, or a new one.
    fn tool_entry(&mut self, span: usize, call: &Mention<'_>, around: &Surroundings, earlier: bool) -> Option<usize> {
        if let Some(entry) = self.written.calls.meant(call, &self.written.entries) {
            return Some(entry);
        }
        let tool = ToolCall {
            name: call.name.into(),
            ..ToolCall::default()
        };
        let entry = self.push(span, around, earlier, Happening::Tool(Box::new(tool)))?;
        self.written.calls.open(entry, call);
        Some(entry)
    }

    fn tool_at(&mut self, entry: usize) -> Option<&mut ToolCall> {
        match &mut self.written.entries.get_mut(entry)?.what {
            Happening::Tool(tool) => Some(tool),
            _ => None,
        }
    }

    /// Gives the place of the entry, if there is room for it.
    fn push(&mut self, span: usize, around: &Surroundings, earlier: bool, what: Happening) -> Option<usize> {
        let entries = &mut self.written.entries;
        if entries.len() == MAX_ENTRIES {
            self.left_out += 1;
            return None;
        }
        entries.push(Entry {
            turn: self.turn,
            span: self.outline.spans[span].id.to_string(),
            within: around.within,
            earlier,
            what,
        });
        Some(entries.len() - 1)
    }
}

fn name(name: Option<&Arc<str>>) -> Option<Arc<str>> {
    name.map(|name| shortened(name, LONGEST_NAME))
}

fn below(outline: &Outline, tree: &Tree, notes: &TraceNotes) -> Vec<Below> {
    let mut below = vec![Below::default(); outline.spans.len()];
    for &span in tree.order.iter().rev() {
        let own = &outline.spans[span];
        let Some(parent) = own.parent.place() else { continue };
        let actor = notes.spans.get(&own.id).filter(|note| note.reading.role != Role::Other);
        let (from, to) = (below[span], &mut below[parent]);
        to.spans += from.spans + 1;
        to.has_actor |= from.has_actor || actor.is_some();
        to.has_content |= from.has_content || actor.is_some_and(Note::has_content);
        to.has_failed_actor |= actor.map_or(from.has_failed_actor, |_| own.is_failed());
    }
    below
}

fn conversations(outline: &Outline, notes: &TraceNotes) -> Vec<Arc<str>> {
    let mut ids: Vec<Arc<str>> = Vec::new();
    let named = (outline.spans.iter()).filter_map(|span| notes.spans.get(&span.id)?.reading.conversation.as_ref());
    for id in named.filter(|id| id.len() <= 5 * LONGEST_NAME) {
        if ids.len() < MAX_CONVERSATIONS && !ids.contains(id) {
            ids.push(id.clone());
        }
    }
    ids
}
