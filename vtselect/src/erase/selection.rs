//! What is stored of a list. The traces are read, and judged as the storage nodes will judge them: so the numbers are those of what
//! goes, whichever language has found it.

use super::request::Asker;
use super::{ApiError, EraseApi};
use bytes::Bytes;
use common::contract::{QueryContext, QueryError};
use common::erasure::{ErasureList, ListedSpan, Verdict, sha256};
use common::otlp::encode::{JsonForm, by_origin, protobuf, resource_spans_json};
use common::query::{Answer, FoundTrace, Plan};
use common::schedule::give_way;
use common::span::Span;
use std::collections::BTreeSet;
use std::sync::Arc;

/// So many traces are in memory at a time.
const TRACES_AT_ONCE: usize = 512;

/// Whether the spans themselves are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Keep {
    Numbers,
    Spans,
}

/// See the module.
pub(super) struct Selection {
    /// Names just what is stored, and would change
    pub(super) list: ErasureList,
    pub(super) traces: u64,
    pub(super) spans: u64,
    pub(super) days: BTreeSet<u32>,
    /// The spans as they are now, in a `TracesData` message, where they are kept
    otlp: Option<Vec<u8>>,
}

/// A list as nodes keep it.
pub(super) struct ListText {
    pub(super) text: Bytes,
    pub(super) sha256: String,
    pub(super) entries: usize,
}

impl ListText {
    pub(super) fn of(list: &ErasureList) -> Self {
        let text = Bytes::from(list.to_text());
        Self {
            sha256: sha256(&text),
            text,
            entries: list.len(),
        }
    }
}

impl EraseApi {
    /// What is stored of `named`, and what `finish` makes of that on the threads of queries.
    pub(super) async fn select<T: Send + 'static>(
        &self,
        asker: &Asker,
        named: Arc<ErasureList>,
        keep: Keep,
        finish: impl FnOnce(&Selection) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<(Selection, T), ApiError> {
        let session = self.begin(asker).await?;
        let mut selection = Selection {
            list: ErasureList::new(named.tenant(), named.target().clone()),
            traces: 0,
            spans: 0,
            days: BTreeSet::new(),
            otlp: (keep == Keep::Spans).then(Vec::new),
        };
        for ids in named.traces().chunks(TRACES_AT_ONCE) {
            let plan = Plan::traces_by_id(asker.tenant, ids.to_vec());
            let Answer::Traces { found, .. } = session.whole(plan).await? else {
                return Err(ApiError::unexpected());
            };
            let named = named.clone();
            let add = move |limits: &QueryContext| selection.add(&named, found, limits).map(|()| selection);
            selection = session.work(add).await?;
        }
        let finished = session.work(move |_| finish(&selection).map(|made| (selection, made)));
        let finished = finished.await?;
        session.answered();
        Ok(finished)
    }
}

impl Selection {
    fn add(&mut self, named: &ErasureList, found: Vec<FoundTrace>, limits: &QueryContext) -> Result<(), QueryError> {
        for FoundTrace { trace, .. } in found {
            give_way()?;
            let mut spans = trace.spans;
            spans.retain(|span: &Span| named.judge(named.tenant(), &mut span.clone()) != Verdict::Stays);
            self.traces += u64::from(!spans.is_empty());
            self.spans += spans.len() as u64;
            for span in &spans {
                self.list.add(span.trace_id, ListedSpan::of(span));
                self.days.insert(span.start.day());
            }
            if let Some(otlp) = &mut self.otlp {
                let more = protobuf(by_origin(&spans));
                // With the JSON that is made of it.
                limits.reserve(more.len() * 4, "exporting the spans to be erased")?;
                otlp.extend(more);
            }
        }
        Ok(())
    }

    /// The spans that were kept, as a request of OTLP/JSON.
    pub(super) fn to_json(&self) -> Result<String, QueryError> {
        let list = resource_spans_json(self.otlp.as_deref().unwrap_or_default(), JsonForm::Otlp);
        let list = list.map_err(|error| QueryError::Storage(error.to_string()))?;
        Ok(format!("{{\"resourceSpans\":{list}}}"))
    }
}
