//! Invariants of the normalization of statements, URLs and errors that must hold for arbitrary input. Shared by the
//! fuzz target and by the test that runs its corpus. In both, `crate::query` is the module of `common_plan`.

use crate::query::derived::{DerivedField, error_pattern, statement};
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::value::Attribute;
use std::hint::black_box;

/// One attribute for each parser.
const KEYS: [&str; 6] = [
    "db.query.text",
    "url.full",
    "server.address",
    "exception.message",
    "http.response.status_code",
    "rpc.grpc.status_code",
];

/// Checks the input as the value of each attribute. Returns whether it is a string.
pub(crate) fn check(data: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(data) else { return false };
    black_box(error_pattern(text));
    for key in KEYS {
        let span = failed_call(key, text);
        for field in DerivedField::ALL {
            black_box(field.value(&span));
        }
    }
    // Backslashes are escapes only in some SQL dialects.
    let literal = text.replace('\\', "").replace('\'', "''");
    let span = failed_call("db.query.text", &format!("SELECT '{literal}' FROM t"));
    assert_eq!(statement(&span).as_deref(), Some("SELECT ? FROM t"));
    true
}

fn failed_call(key: &str, value: &str) -> Span {
    Span {
        name: "call".into(),
        kind: SpanKind::CLIENT,
        status_code: StatusCode::ERROR,
        attributes: vec![Attribute::new(key, value)],
        ..Span::default()
    }
}
