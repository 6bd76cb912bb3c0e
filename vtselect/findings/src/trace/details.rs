//! The derived operations and errors of the spans of an outline. They cost more to read than the outline, so only the
//! analysis of a single trace adds them.

use super::outline::{OutlineSpan, TraceOutline, clamp_nanos};
use super::read::{TraceReader, to_shared_str, to_u64};
use crate::blame::describe_error;
use crate::reader::id_filter;
use common_model::ids::SpanId;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::derived::{self, DerivedField, Outcome};
use common_plan::query::{
    Column, EventField, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField, SpanFilter,
};
use hashbrown::HashMap;
use std::sync::Arc;

/// Operations are derived row by row, so the spans of a larger trace are told apart by their names only.
const MAX_SPANS_WITH_OPERATIONS: usize = 20_000;
/// Maximum number of spans whose error is read. It takes the whole span, with its stack trace.
const MAX_SPANS_WITH_ERRORS: usize = 256;

/// Identifies a span regardless of its index, which clock skew correction changes. Spans may share an id, so the key
/// includes the duration.
type SpanKey = (SpanId, i64);

/// What a span recorded about an error.
#[derive(Clone, Debug, Default)]
pub struct SpanError {
    /// The description for users
    pub text: Option<Arc<str>>,
    /// Equal for spans that recorded the same exception
    pub exception: Option<Arc<str>>,
    pub has_status_message: bool,
}

impl SpanError {
    pub(crate) fn from_span(span: &Span) -> Self {
        let exception: Option<Arc<str>> = derived::exception(span).map(Arc::from);
        Self {
            text: describe_error(span).map(Arc::from).or_else(|| exception.clone()),
            exception,
            has_status_message: !span.status_message.is_empty(),
        }
    }
}

/// The derived values of the spans of one outline.
#[derive(Clone, Debug, Default)]
pub(super) struct OutlineDetails {
    /// Only for spans whose operation differs from their name. The codes continue those of the names
    operation_codes: HashMap<SpanKey, u32>,
    operations: Vec<Arc<str>>,
    errors: HashMap<SpanKey, SpanError>,
}

impl TraceOutline {
    /// Returns the codes of the service and the derived operation of a span.
    pub fn operation_key(&self, span: usize) -> (u32, u32) {
        let code = self.details.operation_codes.get(&self.span_key(span)).copied();
        (self.spans[span].service, code.unwrap_or(self.spans[span].name))
    }

    /// Returns the derived operation of a span, if it is known and differs from the span's name.
    pub fn specific_operation(&self, span: usize) -> Option<&Arc<str>> {
        let code = *self.details.operation_codes.get(&self.span_key(span))?;
        self.details.operations.get(code as usize - self.strings.names.len())
    }

    pub fn error(&self, span: usize) -> Option<&SpanError> {
        self.details.errors.get(&self.span_key(span))
    }

    pub fn set_error(&mut self, span: usize, error: SpanError) {
        let key = self.span_key(span);
        self.details.errors.insert(key, error);
    }

    /// Sets the operation of each span for which `operation_of` returns one.
    pub(super) fn set_operations(&mut self, operation_of: impl Fn(&OutlineSpan) -> Option<Arc<str>>) {
        let mut codes: HashMap<Arc<str>, u32> = HashMap::new();
        for span in &self.spans {
            let name = &self.strings.names[span.name as usize];
            let Some(operation) = operation_of(span).filter(|operation| !operation.is_empty() && operation != name)
            else {
                continue;
            };
            let next = (self.strings.names.len() + self.details.operations.len()) as u32;
            let code = *codes.entry(operation.clone()).or_insert(next);
            if code == next {
                self.details.operations.push(operation);
            }
            self.details.operation_codes.insert((span.id, span.duration), code);
        }
    }

    fn span_key(&self, span: usize) -> SpanKey {
        (self.spans[span].id, self.spans[span].duration)
    }
}

impl TraceReader<'_> {
    /// Adds the derived operations and the errors of its spans to an outline.
    pub async fn with_details(self, mut outline: TraceOutline) -> Result<TraceOutline, QueryError> {
        let (parts, failed) = futures::try_join!(self.operation_rows(&outline), self.spans_with_errors(&outline))?;
        let add_details = move |_: &QueryContext| {
            let operations = operations_by_span(&parts);
            outline.set_operations(|span| operations.get(&(span.id, span.duration)).cloned());
            for span in &failed {
                let key = (span.span_id, clamp_nanos(span.duration_nanos()));
                outline.details.errors.insert(key, SpanError::from_span(span));
            }
            Ok::<_, QueryError>(outline)
        };
        self.session.run_on_pool(add_details).await
    }

    async fn operation_rows(self, outline: &TraceOutline) -> Result<Vec<ResultRowBatch>, QueryError> {
        let is_truncated = self.session.caveats().truncation_warning(outline.id).is_some();
        if is_truncated || outline.spans.len() > MAX_SPANS_WITH_OPERATIONS {
            return Ok(Vec::new());
        }
        let query = RowsQuery {
            projection: RowProjection::Columns(vec![
                Column::Field(SpanField::SpanId),
                Column::Field(SpanField::Duration),
                DerivedField::Operation.column(),
            ]),
            order: RowOrder::Any,
            limit: None,
        };
        let filter = id_filter(SpanField::TraceId, [outline.id]);
        match self.rows(TimeRange::ALL, filter, query).await {
            Err(QueryError::OverBucketLimit(_)) => Ok(Vec::new()),
            result => result,
        }
    }

    async fn spans_with_errors(self, outline: &TraceOutline) -> Result<Vec<Span>, QueryError> {
        if outline.spans.iter().all(|span| span.outcome == Outcome::Ok) {
            return Ok(Vec::new());
        }
        let event_name = Column::Event {
            field: EventField::Name,
            index: None,
        };
        let filter = id_filter(SpanField::TraceId, [outline.id]).and(SpanFilter::any(vec![
            !Outcome::Ok.filter(),
            SpanFilter::text_equals(event_name, "exception"),
        ]));
        let limit = Some((MAX_SPANS_WITH_ERRORS, RowOrder::Newest));
        self.spans(TimeRange::ALL, filter, limit).await
    }
}

fn operations_by_span(parts: &[ResultRowBatch]) -> HashMap<SpanKey, Arc<str>> {
    let mut operations = HashMap::new();
    for part in parts {
        let ResultRowBatch::Columns(rows) = part else { continue };
        let [ids, durations, texts] = &rows.columns[..] else {
            continue;
        };
        for row in 0..rows.len {
            if let Ok(id) = to_shared_str(ids.get(row)).parse::<SpanId>() {
                let duration = clamp_nanos(to_u64(durations.get(row)));
                operations.insert((id, duration), to_shared_str(texts.get(row)));
            }
        }
    }
    operations
}
