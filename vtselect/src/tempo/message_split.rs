//! Splits large gRPC responses into several messages. Clients limit the message size, Grafana to 4 MiB.

use super::message::{QueryRangeResponse, SearchResponse};
use prost::Message;

/// Approximate maximum size of a message. A single trace can exceed it.
const TARGET_MESSAGE_BYTES: usize = 1 << 20;

/// Splits the traces of a response into messages of limited size.
pub(super) fn split_search_response(response: SearchResponse) -> Vec<SearchResponse> {
    let SearchResponse { traces, metrics } = response;
    let message = |traces| SearchResponse {
        traces,
        metrics: metrics.clone(),
    };
    split_by_size(traces).into_iter().map(message).collect()
}

/// Splits the series of a response into messages of limited size.
pub(super) fn split_range_response(mut response: QueryRangeResponse) -> Vec<QueryRangeResponse> {
    let series = split_by_size(std::mem::take(&mut response.series));
    let message = |series| QueryRangeResponse {
        series,
        ..response.clone()
    };
    series.into_iter().map(message).collect()
}

/// Splits `items` into one batch per message, keeping their order. Returns one empty batch if there are no items.
fn split_by_size<M: Message>(items: Vec<M>) -> Vec<Vec<M>> {
    let mut batches = Vec::new();
    let mut current = Vec::new();
    let mut bytes = 0;
    for item in items {
        let length = item.encoded_len();
        if bytes > 0 && bytes + length > TARGET_MESSAGE_BYTES {
            batches.push(std::mem::take(&mut current));
            bytes = 0;
        }
        bytes += length;
        current.push(item);
    }
    batches.push(current);
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tempo::message::{Span, SpanSet, TraceSearchMetadata};

    #[test]
    fn large_responses_are_split_into_several_messages() {
        let trace = |bytes: usize| TraceSearchMetadata {
            span_sets: vec![SpanSet {
                spans: vec![Span {
                    name: "x".repeat(bytes),
                    ..Span::default()
                }],
                ..SpanSet::default()
            }],
            ..TraceSearchMetadata::default()
        };
        let sizes = [400_000, 400_000, 400_000, 2_000_000, 1];
        let response = SearchResponse {
            traces: sizes.map(trace).to_vec(),
            metrics: None,
        };
        let counts: Vec<usize> = split_search_response(response)
            .iter()
            .map(|part| part.traces.len())
            .collect();
        assert_eq!(counts, [2, 1, 1, 1]);
        assert_eq!(split_search_response(SearchResponse::default()).len(), 1);
    }
}
