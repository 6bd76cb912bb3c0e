//! Tests of the text pool. A conversation in which each call repeats all previous messages takes about as much space as
//! one copy of the messages, in every encoding that instrumentations use.

use crate::store::testing::*;
use common_model::ids::SpanId;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const CALL_COUNT: usize = 40;

/// Returns words of random letters, which no compression can shrink below half their size.
fn chat_message(number: usize) -> Arc<str> {
    let word = |index: usize| {
        let letters = xxh3_64(&(number << 16 | index).to_be_bytes()).to_be_bytes();
        String::from_iter(letters.iter().take(6).map(|letter| char::from(b'a' + letter % 26)))
    };
    Vec::from_iter((0..300 >> (number % 2)).map(word)).join(" ").into()
}

fn as_json(messages: &[Arc<str>]) -> AttrValue {
    let items = messages
        .iter()
        .map(|text| format!(r#"{{"role":"user","content":"{text}"}}"#));
    format!("[{}]", items.collect::<Vec<_>>().join(",")).into()
}

fn as_maps(messages: &[Arc<str>]) -> AttrValue {
    let map =
        |text: &Arc<str>| AttrValue::Map(vec![Attribute::new("role", "user"), Attribute::new("content", &**text)]);
    AttrValue::Array(messages.iter().map(map).collect())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum MessageEncoding {
    Json,
    Maps,
    /// JSON, plus one attribute per message.
    JsonAndKeys,
}

/// Returns the span of one call. Each trace has five spans. A block orders traces by hash, not by time.
fn call_span(number: usize, encoding: MessageEncoding, messages: &[Arc<str>]) -> Span {
    let (input, output) = messages[..2 * number + 2].split_at(2 * number + 1);
    let encode = if encoding == MessageEncoding::Maps {
        as_maps
    } else {
        as_json
    };
    let mut attributes = vec![
        Attribute::new("input", encode(input)),
        Attribute::new("output", encode(output)),
    ];
    if encoding == MessageEncoding::JsonAndKeys {
        let keyed = |(index, text): (usize, &Arc<str>)| Attribute::new(format!("input.{index}.content"), &**text);
        attributes.extend(input.iter().enumerate().map(keyed));
    }
    Span {
        trace_id: trace_id(number as u64 / 5),
        span_id: SpanId((number as u64 + 1).to_be_bytes()),
        start: UnixNanos(noon().0 + number as u64),
        attributes,
        ..Span::default()
    }
}

#[tokio::test]
async fn conversation_is_stored_once_even_across_flushes() {
    let messages: Vec<_> = (0..2 * CALL_COUNT).map(chat_message).collect();
    let message_bytes: usize = messages.iter().map(|text| text.len()).sum();
    for (encoding, flushes) in [
        (MessageEncoding::Json, 1),
        (MessageEncoding::Maps, 4),
        (MessageEncoding::JsonAndKeys, 4),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let spans: Vec<_> = (0..CALL_COUNT)
            .map(|number| call_span(number, encoding, &messages))
            .collect();
        for chunk in spans.chunks(CALL_COUNT / flushes) {
            write_spans(&engine, chunk).await;
            engine.force_flush().await.unwrap();
        }
        engine.force_merge().await.unwrap();
        let file_bytes = engine.stats().chunk_bytes;
        assert!(
            file_bytes < 2 * message_bytes as u64,
            "{encoding:?}: files of {file_bytes} bytes for {message_bytes}"
        );
        drop(engine);
        let engine = open(dir.path(), &[]);
        let view = engine.view();
        let headers: Vec<_> = view.blocks().map(|block| block.open().unwrap().header).collect();
        let stored: usize = headers
            .iter()
            .map(|header| header.bytes as usize + header.to_bytes().unwrap().len())
            .sum();
        assert!(
            stored < message_bytes,
            "{encoding:?}: {stored} bytes for {message_bytes}"
        );
        assert!(visible_spans(&view) == sorted_spans(spans), "{encoding:?}");
    }
}
