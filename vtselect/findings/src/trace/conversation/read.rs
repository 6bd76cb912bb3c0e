//! Reads the data for a transcript from storage: full model, tool and agent spans, and the outline of all other spans.

use super::content::{ConversationContent, extract_content};
use super::downstream::remark_columns;
use super::excerpt::text_hash;
use super::walk::build_transcript;
use super::{ConversationTranscript, TranscriptDetail};
use crate::reader::id_filter;
use crate::trace::read::TraceReader;
use common_model::ids::{SpanId, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{
    QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField, TraceOrder,
};
use common_plan::schedule::maybe_yield;
use futures::TryStreamExt as _;
use std::sync::Arc;
use vtselect_genai::duplicates::DuplicateFilter;
use vtselect_genai::{GenAiColumns, GenAiSpanInfo, UsageKeys};

/// Maximum number of traces of a conversation that are read per request.
const MAX_TURNS: usize = 200;

impl TraceReader<'_> {
    /// Returns these traces as one conversation. Unknown traces, and traces without a model, tool or agent span, are
    /// omitted.
    pub async fn transcript(
        self,
        ids: &[TraceId],
        detail: TranscriptDetail,
    ) -> Result<ConversationTranscript, QueryError> {
        let keys = self
            .session
            .usage_keys_of_traces(&id_filter(SpanField::TraceId, ids))
            .await?;
        let mut content = self
            .read_content(ids, detail, &keys, &DuplicateFilter::default())
            .await?;
        let ids = content.trace_ids();
        if !ids.is_empty() {
            let traces = id_filter(SpanField::TraceId, &ids);
            let (duplicates, models) = self.session.duplicate_spans(TimeRange::ALL, traces, &keys).await?;
            if !models.is_empty() {
                // This is rare, so reading again costs less than an earlier lookup for every trace.
                let filter = self.session.with_inherited_models(DuplicateFilter::default(), &models);
                content = self.read_content(&ids, detail, &keys, &filter).await?;
            }
            for duplicate in duplicates {
                content.mark_duplicate(&duplicate);
            }
        }
        let outlines = self.outlines(&ids, remark_columns()).await?;
        let built = self
            .session
            .run_on_pool(move |_| build_transcript(outlines, content))
            .await?;
        Ok(ConversationTranscript {
            currency: self.session.prices().currency().to_owned(),
            ..built
        })
    }

    /// Returns the transcript of the last traces up to `until` that have a span with this conversation id.
    pub async fn conversation(self, id: &str, until: UnixNanos) -> Result<ConversationTranscript, QueryError> {
        let plan = QueryPlan {
            tenant: self.tenant,
            range: TimeRange::new(UnixNanos(0), until),
            filter: vtselect_genai::conversation_filter(id),
            shape: QueryShape::Ranking {
                limit: MAX_TURNS + 1,
                order: TraceOrder::Newest,
            },
        };
        let found = self.session.execute(plan).await?.into_traces()?;
        let ids: Vec<TraceId> = found.iter().take(MAX_TURNS).map(|found| found.trace.trace_id).collect();
        Ok(ConversationTranscript {
            earlier_until: found.get(MAX_TURNS).map(|next| next.rank.to_string()),
            ..self.transcript(&ids, TranscriptDetail::Messages).await?
        })
    }

    /// Returns the full version of a text that a transcript truncated.
    pub async fn full_text(self, trace: TraceId, span: SpanId, hash: &str) -> Result<Option<Arc<str>>, QueryError> {
        let filter = id_filter(SpanField::TraceId, [trace]).and(id_filter(SpanField::SpanId, [span]));
        let spans = self.spans(TimeRange::ALL, filter, None).await?;
        let hash = hash.to_owned();
        let prices = self.session.prices();
        let find = move |_: &QueryContext| {
            let columns = GenAiColumns::for_spans(&spans, &prices);
            let contents = (spans.iter()).filter_map(|span| {
                Some(extract_content(
                    span,
                    GenAiSpanInfo::from_span(span, &columns)?.role,
                    TranscriptDetail::Messages,
                ))
            });
            let mut texts = contents.flat_map(|(exchange, tool)| {
                let parts = exchange.input.into_iter().chain(exchange.output);
                parts.map(|part| part.text).chain(tool.arguments).chain(tool.result)
            });
            Ok(texts.find(|text| text_hash(text) == hash))
        };
        self.session.run_on_pool(find).await
    }

    /// Reads the content of the traces. Spans are dropped as they arrive, because together they can be a hundred times
    /// larger than what is retained.
    async fn read_content(
        self,
        ids: &[TraceId],
        detail: TranscriptDetail,
        keys: &UsageKeys,
        duplicates: &DuplicateFilter,
    ) -> Result<ConversationContent, QueryError> {
        let mut content = ConversationContent::new(detail);
        if ids.is_empty() {
            return Ok(content);
        }
        let plan = QueryPlan {
            tenant: self.tenant,
            range: TimeRange::ALL,
            filter: id_filter(SpanField::TraceId, ids).and(vtselect_genai::genai_span_filter(keys)),
            shape: QueryShape::Rows(RowsQuery {
                projection: RowProjection::Spans,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let columns = Arc::new(GenAiColumns::new(&self.session.prices(), keys, duplicates));
        let mut results = self.session.stream(plan).await?;
        while let Some(result) = results.try_next().await? {
            let QueryResult::Rows { parts, .. } = result else {
                continue;
            };
            let columns = columns.clone();
            let add_spans = move |context: &QueryContext| {
                for part in parts {
                    let ResultRowBatch::Spans(spans) = part else { continue };
                    for span in spans {
                        maybe_yield()?;
                        context.reserve(content.add(&span, &columns), "the messages of a conversation")?;
                    }
                }
                Ok::<_, QueryError>(content)
            };
            content = self.session.run_on_pool(add_spans).await?;
        }
        Ok(content)
    }
}
