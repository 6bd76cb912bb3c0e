//! A conversation in which each call repeats all that was said takes about the space of what was said, in all forms that
//! instrumentations give it.

use crate::engine::store::testing::*;
use common::ids::SpanId;
use common::span::Span;
use common::time::UnixNanos;
use common::value::{AttrValue, Attribute};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const CALLS: usize = 40;

/// Words of random letters: no compression makes less than half of them.
fn message(number: usize) -> Arc<str> {
    let word = |place: usize| {
        let letters = xxh3_64(&(number << 16 | place).to_be_bytes()).to_be_bytes();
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
enum Form {
    Json,
    Maps,
    /// JSON, and a key for each message, too
    Keys,
}

/// Five make a trace. Traces lie in a block in the order of their hashes.
fn call(number: usize, form: Form, all: &[Arc<str>]) -> Span {
    let (input, output) = all[..2 * number + 2].split_at(2 * number + 1);
    let whole = if form == Form::Maps { as_maps } else { as_json };
    let mut attributes = vec![
        Attribute::new("input", whole(input)),
        Attribute::new("output", whole(output)),
    ];
    if form == Form::Keys {
        let keyed = |(place, text): (usize, &Arc<str>)| Attribute::new(format!("input.{place}.content"), &**text);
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
async fn what_was_said_is_stored_once_also_when_it_came_over_time() {
    let all: Vec<_> = (0..2 * CALLS).map(message).collect();
    let said: usize = all.iter().map(|text| text.len()).sum();
    for (form, flushes) in [(Form::Json, 1), (Form::Maps, 4), (Form::Keys, 4)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let spans: Vec<_> = (0..CALLS).map(|number| call(number, form, &all)).collect();
        for some in spans.chunks(CALLS / flushes) {
            write_spans(&engine, some).await;
            engine.force_flush().await.unwrap();
        }
        engine.force_merge().await.unwrap();
        let files = engine.stats().chunk_bytes;
        assert!(files < 2 * said as u64, "{form:?}: files of {files} bytes for {said}");
        drop(engine);
        let engine = open(dir.path(), &[]);
        let view = engine.view();
        let headers: Vec<_> = view.blocks().map(|block| block.open().unwrap().header).collect();
        let stored: usize = headers
            .iter()
            .map(|of| of.bytes as usize + of.to_bytes().unwrap().len())
            .sum();
        assert!(stored < said, "{form:?}: {stored} bytes for {said}");
        assert!(in_sight(&view) == in_order(spans), "{form:?}");
    }
}
