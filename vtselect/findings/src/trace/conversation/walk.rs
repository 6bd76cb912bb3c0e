//! Builds a transcript by walking each trace in tree order. This keeps the entries of agents that run concurrently from
//! being interleaved.

use super::content::{ConversationContent, InternedPart, MAX_NAME_BYTES, SpanContent, TraceContent};
use super::downstream::{DownstreamSpans, failure_origins};
use super::excerpt::{TextExcerpt, ellipsize, fit_to_budget};
use super::history::{MessageHistory, PartSequence, history_len};
use super::tools::{ToolCallMatcher, ToolCallMention, ToolCallStage, omit_duplicate_results};
use super::{
    ConversationTranscript, MAX_ENTRIES, ModelCall, ToolCall, TranscriptEntry, TranscriptEvent, TranscriptTurn,
};
use crate::trace::outline::TraceOutline;
use crate::trace::tree::OutlineTree;
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::sync::Arc;
use vtselect_genai::messages::MessagePartKind;
use vtselect_genai::{GenAiRole, GenAiUsage};

/// Maximum nesting depth of tool calls. Deeper ones are shown at this depth.
const MAX_TOOL_DEPTH: usize = 8;
const MAX_CONVERSATIONS: usize = 3;

pub(super) fn build_transcript(
    mut outlines: Vec<TraceOutline>,
    mut content: ConversationContent,
) -> Result<ConversationTranscript, QueryError> {
    outlines.sort_by_key(|outline| (outline.origin, outline.id));
    let mut state = TranscriptState::default();
    let mut turns = Vec::new();
    let mut usage = GenAiUsage::default();
    for outline in &outlines {
        let trace = content.traces.remove(&outline.id).unwrap_or_default();
        trace.add_usage_to(&mut usage);
        turns.push(TraceWalk::build_turn(outline, &trace, turns.len(), &mut state)?);
    }
    let mut entries = state.entries;
    omit_duplicate_results(&mut entries);
    fit_to_budget(&mut entries, content.detail);
    Ok(ConversationTranscript {
        usage,
        turns,
        entries,
        ..ConversationTranscript::default()
    })
}

/// State that is carried over from one trace to the next.
#[derive(Default)]
struct TranscriptState {
    entries: Vec<TranscriptEntry>,
    history: MessageHistory,
    calls: ToolCallMatcher,
}

/// The context that a span inherits from its ancestors.
#[derive(Clone, Default)]
struct AncestorContext {
    /// The entry of the nearest tool call, the tool nesting depth, and when that tool call (or else the trace) began
    enclosing_tool: Option<usize>,
    depth: usize,
    scope_start: PartSequence,
    agent: Option<Arc<str>>,
    /// The nearest tool span, unless a model or agent span is nearer
    tool: Option<usize>,
    /// When the enclosing model call began. Two instrumentations may record the same call, one nested in the other.
    call_start: Option<PartSequence>,
}

/// Summary of a span's descendants. An actor is a model, tool or agent span.
#[derive(Clone, Copy, Default)]
struct DescendantSummary {
    spans: usize,
    has_actor: bool,
    has_content: bool,
    has_failed_actor: bool,
}

struct TraceWalk<'a> {
    outline: &'a TraceOutline,
    content: &'a TraceContent,
    descendants: Vec<DescendantSummary>,
    turn: usize,
    state: &'a mut TranscriptState,
    omitted_entries: usize,
    /// For each tool span, its entry and its downstream spans
    tools: HashMap<usize, (usize, Vec<usize>)>,
}

impl<'a> TraceWalk<'a> {
    fn build_turn(
        outline: &TraceOutline,
        content: &TraceContent,
        turn: usize,
        state: &mut TranscriptState,
    ) -> Result<TranscriptTurn, QueryError> {
        let tree = OutlineTree::new(&outline.spans);
        let mut walk = TraceWalk {
            outline,
            content,
            descendants: summarize_descendants(outline, &tree, content),
            turn,
            state,
            omitted_entries: 0,
            tools: HashMap::new(),
        };
        walk.visit_all(&tree)?;
        let root = tree.main_root(&outline.spans);
        let left_out = walk.omitted_entries;
        let mut usage = GenAiUsage::default();
        content.add_usage_to(&mut usage);
        Ok(TranscriptTurn {
            trace_id: outline.id.to_string(),
            start: outline.origin.0.to_string(),
            duration: outline.spans[root].duration,
            service: ellipsize(outline.service(root), MAX_NAME_BYTES),
            name: ellipsize(outline.name(root), MAX_NAME_BYTES),
            failed: outline.spans[root].is_failed(),
            conversations: conversation_ids(outline, content),
            usage,
            left_out,
        })
    }

    fn visit_all(&mut self, tree: &OutlineTree) -> Result<(), QueryError> {
        let top = AncestorContext {
            scope_start: self.state.history.now(),
            ..AncestorContext::default()
        };
        // The path from the root to the current span. Each element has the position of its last descendant, and the
        // context for its children.
        let mut path: Vec<(usize, usize, AncestorContext)> = Vec::new();
        for (position, &span) in tree.preorder.iter().enumerate() {
            maybe_yield()?;
            let context = path.last().map_or(&top, |(.., context)| context).clone();
            path.push((span, position + self.descendants[span].spans, self.enter(span, context)));
            while let Some((span, _, context)) = path.pop_if(|(_, last, _)| *last == position) {
                self.leave(span, &context);
            }
        }
        let origins = failure_origins(self.outline, tree);
        for (span, (entry, descendants)) in std::mem::take(&mut self.tools) {
            let downstream = DownstreamSpans::new(self.outline, span, &descendants, origins[span]);
            if let Some(tool) = self.tool_at(entry) {
                tool.downstream = downstream;
            }
        }
        Ok(())
    }

    fn span_content(&self, span: usize) -> Option<&'a SpanContent> {
        self.content.spans.get(&self.outline.spans[span].id)
    }

    fn enter(&mut self, span: usize, context: AncestorContext) -> AncestorContext {
        match self
            .span_content(span)
            .map(|span_content| (span_content, span_content.info.role))
        {
            Some((span_content, GenAiRole::Model)) => self.enter_model(span, span_content, context),
            Some((span_content, GenAiRole::Agent)) => self.enter_agent(span, span_content, context),
            Some((span_content, GenAiRole::Duplicate)) if span_content.has_content() => {
                self.write_input(span, span_content, &context);
                context
            }
            Some((span_content, GenAiRole::Tool)) if !self.repeats_enclosing_tool(span_content, &context) => {
                self.enter_tool(span, span_content, context)
            }
            _ => {
                let is_scaffold =
                    self.descendants[span].has_actor && self.outline.spans[span].kind == SpanKind::INTERNAL;
                if let Some((_, downstream)) = context.tool.and_then(|tool| self.tools.get_mut(&tool)) {
                    downstream.extend((!is_scaffold).then_some(span));
                }
                context
            }
        }
    }

    /// True if the span repeats the enclosing tool span. A tool's client and its server may both record its execution.
    fn repeats_enclosing_tool(&self, span_content: &SpanContent, context: &AncestorContext) -> bool {
        let enclosing = context.tool.and_then(|tool| self.span_content(tool));
        enclosing.is_some_and(|enclosing| enclosing.info.tool == span_content.info.tool)
    }

    fn enter_model(&mut self, span: usize, span_content: &SpanContent, context: AncestorContext) -> AncestorContext {
        let call_start = context.call_start.or(Some(self.state.history.now()));
        let repeated = self.write_input(span, span_content, &context);
        let info = &span_content.info;
        let call = ModelCall {
            operation: display_name(info.operation.as_ref()),
            model: display_name(info.model.as_ref()),
            agent: display_name(info.agent.as_ref()).or_else(|| context.agent.clone()),
            tokens: info.tokens,
            cost: info.cost,
            duration: self.outline.spans[span].duration,
            first_token_seconds: info.first_token_seconds,
            repeated,
            has_content: span_content.has_content(),
            is_cut: span_content.is_truncated,
            finish_reason: span_content.finish_reason.clone(),
            failure: span_content.failure.clone(),
        };
        self.push(span, &context, false, TranscriptEvent::Call(call));
        self.write_output(span, span_content, &context);
        AncestorContext {
            tool: None,
            call_start,
            ..context
        }
    }

    /// An agent's own messages are only used if its model calls have none. Otherwise they would be duplicates.
    fn enter_agent(&mut self, span: usize, span_content: &SpanContent, context: AncestorContext) -> AncestorContext {
        let agent = display_name(span_content.info.agent.as_ref());
        if let Some(name) = agent.clone().filter(|_| agent != context.agent) {
            self.push(span, &context, false, TranscriptEvent::Agent { name });
        }
        if !self.descendants[span].has_content {
            self.write_input(span, span_content, &context);
        }
        AncestorContext {
            tool: None,
            agent: agent.or(context.agent),
            ..context
        }
    }

    fn leave(&mut self, span: usize, context: &AncestorContext) {
        match self.span_content(span) {
            Some(agent) if agent.info.role == GenAiRole::Agent => self.leave_agent(span, agent, context),
            Some(duplicate) if duplicate.info.role == GenAiRole::Duplicate && !duplicate.output.is_empty() => {
                self.write_output(span, duplicate, context);
            }
            _ => {}
        }
    }

    fn leave_agent(&mut self, span: usize, span_content: &SpanContent, context: &AncestorContext) {
        if !self.descendants[span].has_content {
            self.write_output(span, span_content, context);
        }
        if let Some(failure) = span_content
            .failure
            .clone()
            .filter(|_| !self.descendants[span].has_failed_actor)
        {
            self.push(span, context, false, TranscriptEvent::Failure { failure });
        }
    }

    fn enter_tool(&mut self, span: usize, span_content: &SpanContent, context: AncestorContext) -> AncestorContext {
        let outline_span = self.outline.spans[span];
        let name = display_name(span_content.info.tool.as_ref().or(Some(self.outline.name(span)))).unwrap_or_default();
        let mention = ToolCallMention {
            stage: ToolCallStage::Executed,
            id: &span_content.tool.id,
            name: &name,
            arguments: span_content.tool.arguments.as_deref().unwrap_or_default(),
            enclosing_tool: context.enclosing_tool,
        };
        let Some(entry) = self.find_or_add_tool_entry(span, &mention, &context, false) else {
            return AncestorContext { tool: None, ..context };
        };
        // The call may have been requested in the previous trace.
        let tool_entry = &mut self.state.entries[entry];
        (tool_entry.turn, tool_entry.span) = (self.turn, outline_span.id.to_string());
        (tool_entry.within, tool_entry.earlier) = (context.enclosing_tool, false);
        let source_span = (self.outline.id, outline_span.id);
        if let Some(tool) = self.tool_at(entry) {
            (tool.duration, tool.failure) = (Some(outline_span.duration), span_content.failure.clone());
            let arguments = span_content
                .tool
                .arguments
                .as_ref()
                .map(|text| TextExcerpt::new(text, source_span));
            tool.arguments = tool.arguments.take().or(arguments);
            if let Some(result) = &span_content.tool.result {
                tool.set_span_result(TextExcerpt::new(result, source_span));
            }
        }
        self.tools.insert(span, (entry, Vec::new()));
        AncestorContext {
            enclosing_tool: if context.depth < MAX_TOOL_DEPTH {
                Some(entry)
            } else {
                context.enclosing_tool
            },
            depth: context.depth + 1,
            scope_start: self.state.history.now(),
            tool: Some(span),
            call_start: None,
            agent: context.agent,
        }
    }

    /// Writes entries for the new input parts, and returns the number of the other parts.
    fn write_input(&mut self, span: usize, span_content: &SpanContent, context: &AncestorContext) -> usize {
        let is_new = self
            .state
            .history
            .mark_new_parts(&span_content.input, context.scope_start);
        let history = history_len(&span_content.input);
        // If the history continues one that was already shown, its new parts are not marked as earlier.
        let is_first = !(span_content.input.iter().zip(&is_new).take(history))
            .any(|(interned, is_new)| !is_new && interned.is_dialogue());
        for (index, part) in span_content
            .input
            .iter()
            .enumerate()
            .filter(|(index, _)| is_new[*index])
        {
            self.write_part(span, part, context, is_first && index < history && part.is_dialogue());
        }
        is_new.iter().filter(|is_new| !**is_new).count()
    }

    fn write_output(&mut self, span: usize, span_content: &SpanContent, context: &AncestorContext) {
        self.state.calls.next_round();
        for part in &span_content.output {
            if !(context.call_start).is_some_and(|began| self.state.history.is_shown_since(part, began)) {
                self.write_part(span, part, context, false);
            }
        }
    }

    fn write_part(&mut self, span: usize, interned: &InternedPart, context: &AncestorContext, earlier: bool) {
        self.state.history.record_shown(interned);
        let excerpt = TextExcerpt::new(&interned.part.text, (self.outline.id, self.outline.spans[span].id));
        let speaker = interned.part.speaker;
        let event = match &interned.part.kind {
            MessagePartKind::Text => TranscriptEvent::Text { speaker, said: excerpt },
            MessagePartKind::Reasoning => TranscriptEvent::Reasoning { speaker, said: excerpt },
            MessagePartKind::Attachment => TranscriptEvent::Attachment { speaker, said: excerpt },
            MessagePartKind::ToolCall { id, name } => {
                let mention = ToolCallMention {
                    stage: ToolCallStage::Requested,
                    id,
                    name: &ellipsize(name, MAX_NAME_BYTES),
                    arguments: &interned.part.text,
                    enclosing_tool: context.enclosing_tool,
                };
                let entry = self.find_or_add_tool_entry(span, &mention, context, earlier);
                if let Some(tool) = entry
                    .and_then(|entry| self.tool_at(entry))
                    .filter(|_| !excerpt.text.is_empty())
                {
                    tool.arguments = Some(excerpt);
                }
                return;
            }
            MessagePartKind::ToolResult { id } => {
                let mention = ToolCallMention {
                    stage: ToolCallStage::Returned,
                    id,
                    name: "",
                    arguments: "",
                    enclosing_tool: context.enclosing_tool,
                };
                let entry = self.find_or_add_tool_entry(span, &mention, context, earlier);
                if let Some(tool) = entry.and_then(|entry| self.tool_at(entry)) {
                    tool.set_passed_result(excerpt);
                }
                return;
            }
        };
        self.push(span, context, earlier, event);
    }

    /// Returns the existing entry of the tool call, or creates one.
    fn find_or_add_tool_entry(
        &mut self,
        span: usize,
        call: &ToolCallMention<'_>,
        context: &AncestorContext,
        earlier: bool,
    ) -> Option<usize> {
        if let Some(entry) = self.state.calls.match_mention(call, &self.state.entries) {
            return Some(entry);
        }
        let tool = ToolCall {
            name: call.name.into(),
            ..ToolCall::default()
        };
        let entry = self.push(span, context, earlier, TranscriptEvent::Tool(Box::new(tool)))?;
        self.state.calls.open(entry, call);
        Some(entry)
    }

    fn tool_at(&mut self, entry: usize) -> Option<&mut ToolCall> {
        match &mut self.state.entries.get_mut(entry)?.what {
            TranscriptEvent::Tool(tool) => Some(tool),
            _ => None,
        }
    }

    /// Appends an entry and returns its index, or `None` if the transcript is full.
    fn push(&mut self, span: usize, context: &AncestorContext, earlier: bool, event: TranscriptEvent) -> Option<usize> {
        let entries = &mut self.state.entries;
        if entries.len() == MAX_ENTRIES {
            self.omitted_entries += 1;
            return None;
        }
        entries.push(TranscriptEntry {
            turn: self.turn,
            span: self.outline.spans[span].id.to_string(),
            within: context.enclosing_tool,
            earlier,
            what: event,
        });
        Some(entries.len() - 1)
    }
}

fn display_name(name: Option<&Arc<str>>) -> Option<Arc<str>> {
    name.map(|name| ellipsize(name, MAX_NAME_BYTES))
}

fn summarize_descendants(outline: &TraceOutline, tree: &OutlineTree, content: &TraceContent) -> Vec<DescendantSummary> {
    let mut descendants = vec![DescendantSummary::default(); outline.spans.len()];
    for &span in tree.preorder.iter().rev() {
        let outline_span = &outline.spans[span];
        let Some(parent) = outline_span.parent.index() else {
            continue;
        };
        let actor = content
            .spans
            .get(&outline_span.id)
            .filter(|span_content| span_content.info.role != GenAiRole::Other);
        let from = descendants[span];
        let to = &mut descendants[parent];
        to.spans += from.spans + 1;
        to.has_actor |= from.has_actor || actor.is_some();
        to.has_content |= from.has_content || actor.is_some_and(SpanContent::has_content);
        to.has_failed_actor |= actor.map_or(from.has_failed_actor, |_| outline_span.is_failed());
    }
    descendants
}

fn conversation_ids(outline: &TraceOutline, content: &TraceContent) -> Vec<Arc<str>> {
    let mut ids: Vec<Arc<str>> = Vec::new();
    let named = (outline.spans.iter()).filter_map(|span| content.spans.get(&span.id)?.info.conversation.as_ref());
    for id in named.filter(|id| id.len() <= 5 * MAX_NAME_BYTES) {
        if ids.len() < MAX_CONVERSATIONS && !ids.contains(id) {
            ids.push(id.clone());
        }
    }
    ids
}
