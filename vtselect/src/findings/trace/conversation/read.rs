//! Asks storage for what a transcript needs: spans of models, tools and agents whole, and of all others the outline.

use super::super::read::{TraceReader, with_id};
use super::behind::remarks;
use super::excerpt::hash_of;
use super::notes::{Notes, content_of};
use super::walk::transcript;
use super::{Detail, Transcript};
use crate::genai::{self, Reading};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::query::{Answer, Order, Plan, Projection, RowOrder, RowPart, RowsQuery, Shape, SpanField};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use futures::TryStreamExt as _;
use std::sync::Arc;

/// The most traces of a conversation that are read at a time.
const MAX_TURNS: usize = 200;

impl TraceReader<'_> {
    /// These traces as one conversation. Those that are unknown, or have no model, tool or agent, are left out.
    pub async fn transcript(self, ids: &[TraceId], detail: Detail) -> Result<Transcript, QueryError> {
        let notes = self.notes(ids, detail).await?;
        let outlines = self.outlines(&notes.trace_ids(), remarks()).await?;
        let written = self.session.work(move |_| transcript(outlines, notes)).await?;
        Ok(Transcript {
            currency: self.session.prices().currency().to_owned(),
            ..written
        })
    }

    /// The last traces up to a time that have a span which names this conversation.
    pub async fn conversation(self, id: &str, until: UnixNanos) -> Result<Transcript, QueryError> {
        let plan = Plan {
            tenant: self.tenant,
            range: TimeRange::new(UnixNanos(0), until),
            filter: genai::in_conversation(id),
            shape: Shape::Ranking {
                limit: MAX_TURNS + 1,
                order: Order::Newest,
            },
        };
        let Answer::Traces { found, .. } = self.session.whole(plan).await? else {
            return Err(QueryError::unexpected());
        };
        let ids: Vec<TraceId> = found.iter().take(MAX_TURNS).map(|found| found.trace.trace_id).collect();
        Ok(Transcript {
            earlier_until: found.get(MAX_TURNS).map(|next| next.rank.to_string()),
            ..self.transcript(&ids, Detail::Messages).await?
        })
    }

    /// All of a text that a transcript has cut.
    pub async fn whole_text(self, trace: TraceId, span: SpanId, hash: &str) -> Result<Option<Arc<str>>, QueryError> {
        let filter = with_id(SpanField::TraceId, [trace]).and(with_id(SpanField::SpanId, [span]));
        let spans = self.spans(TimeRange::ALL, filter, None).await?;
        let (hash, prices) = (hash.to_owned(), self.session.prices());
        let find = move |_: &QueryContext| {
            let contents = (spans.iter())
                .filter_map(|span| Some(content_of(span, Reading::of(span, &prices)?.role, Detail::Messages)));
            let mut texts = contents.flat_map(|(exchange, tool)| {
                let parts = exchange.input.into_iter().chain(exchange.output);
                parts.map(|part| part.text).chain(tool.arguments).chain(tool.result)
            });
            Ok(texts.find(|text| hash_of(text) == hash))
        };
        self.session.work(find).await
    }

    /// Spans are dropped as they come: together they may be a hundred times what is kept of them.
    async fn notes(self, ids: &[TraceId], detail: Detail) -> Result<Notes, QueryError> {
        let mut notes = Notes::new(detail);
        if ids.is_empty() {
            return Ok(notes);
        }
        let plan = Plan {
            tenant: self.tenant,
            range: TimeRange::ALL,
            filter: with_id(SpanField::TraceId, ids).and(genai::of_genai()),
            shape: Shape::Rows(RowsQuery {
                projection: Projection::Spans,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let prices = self.session.prices();
        let mut answers = self.session.parts(plan).await?;
        while let Some(answer) = answers.try_next().await? {
            let Answer::Rows { parts, .. } = answer else { continue };
            let prices = prices.clone();
            let take = move |context: &QueryContext| {
                for part in parts {
                    let RowPart::Spans(spans) = part else { continue };
                    for span in spans {
                        give_way()?;
                        context.reserve(notes.add(&span, &prices), "the messages of a conversation")?;
                    }
                }
                Ok::<_, QueryError>(notes)
            };
            notes = self.session.work(take).await?;
        }
        Ok(notes)
    }
}
