mod fuzz_corpus;

use super::statement::normalize;
use super::*;
use common_model::span::{Span, SpanEvent, StatusCode};
use common_model::value::Attribute;
use proptest::prelude::*;

fn attributes(pairs: &[(&str, &str)]) -> Vec<Attribute> {
    pairs.iter().map(|(key, text)| Attribute::new(*key, *text)).collect()
}

fn span(name: &str, kind: SpanKind, pairs: &[(&str, &str)]) -> Span {
    Span {
        name: name.into(),
        kind,
        attributes: attributes(pairs),
        ..Span::default()
    }
}

#[test]
fn the_peer_follows_old_and_new_conventions() {
    let cases: [(&[(&str, &str)], _); 11] = [
        (&[("peer.service", "pay"), ("server.address", "lb")], Some("pay")),
        (
            &[("server.address", "pay.example"), ("server.port", "443")],
            Some("pay.example"),
        ),
        (&[("net.peer.name", "postgres"), ("db.name", "shop")], Some("postgres")),
        (
            &[("http.url", "https://user:p@ss@pay.example:8/a?b=c@d")],
            Some("pay.example"),
        ),
        (
            &[("url.full", "http://[2001:db8::1]:80"), ("net.peer.ip", "10.0.0.1")],
            Some("2001:db8::1"),
        ),
        (&[("url.full", "http://127.0.0.1:8001/a")], Some("127.0.0.1:8001")),
        (
            &[("server.address", "localhost"), ("server.port", "5432")],
            Some("localhost:5432"),
        ),
        (&[("server.address", ""), ("net.peer.ip", "10.0.0.1")], Some("10.0.0.1")),
        (&[("db.system", "sqlite")], Some("sqlite")),
        (&[("http.url", "/login?next=http://other.example/")], None),
        (&[], None),
    ];
    for (pairs, expected) in cases {
        assert_eq!(
            peer(&span("GET", SpanKind::CLIENT, pairs)).as_deref(),
            expected,
            "{pairs:?}"
        );
    }
    assert_eq!(peer(&span("GET", SpanKind::SERVER, &[("server.address", "web")])), None);
    let message = [("messaging.destination", "mail"), ("server.address", "broker")];
    assert_eq!(
        peer(&span("send", SpanKind::PRODUCER, &message)).as_deref(),
        Some("mail")
    );
}

#[test]
fn the_error_is_the_exception_or_the_message_or_the_status_code() {
    let mut failed = span("POST", SpanKind::CLIENT, &[("rpc.grpc.status_code", "14")]);
    failed.status_code = StatusCode::OK;
    assert_eq!(error(&failed), None);
    failed.status_code = StatusCode::ERROR;
    assert_eq!(error(&failed).as_deref(), Some("gRPC UNAVAILABLE"));
    failed.attributes = vec![Attribute::new("http.status_code", 503i64)];
    assert_eq!(error(&failed).as_deref(), Some("HTTP 503"));
    failed.status_message = "\nno stock\n  at reserve()".into();
    assert_eq!(error(&failed).as_deref(), Some("no stock"));
    failed.attributes = attributes(&[("exception.type", "SoldOut")]);
    assert_eq!(error(&failed).as_deref(), Some("SoldOut: no stock"));
    failed.events = vec![
        SpanEvent::default(),
        SpanEvent {
            attributes: attributes(&[("exception.type", "KeyError"), ("exception.message", "'GBP'")]),
            ..SpanEvent::default()
        },
    ];
    assert_eq!(error(&failed).as_deref(), Some("KeyError: 'GBP'"));
    failed.status_code = StatusCode::default();
    assert_eq!(error(&failed), None);
    assert_eq!(exception(&failed).as_deref(), Some("KeyError: 'GBP'"));
}

#[test]
fn the_error_tag_is_a_message_unless_it_is_a_flag_or_repeats_the_code() {
    for (tag, status, expected) in [
        ("pool exhausted", "500", Some("pool exhausted")),
        ("500", "500", Some("HTTP 500")),
        ("UNAVAILABLE", "200", Some("UNAVAILABLE")),
        ("True", "500", Some("HTTP 500")),
        ("true", "200", None),
        ("", "200", None),
    ] {
        let mut failed = span("GET", SpanKind::SERVER, &[("error", tag), ("http.status_code", status)]);
        failed.status_code = StatusCode::ERROR;
        assert_eq!(error(&failed).as_deref(), expected, "{tag}");
    }
}

#[test]
fn the_type_of_an_error_precedes_its_code_unless_it_repeats_it() {
    let cases: [(&[(&str, &str)], &str); 6] = [
        (
            &[("http.status_code", "500"), ("error.type", "SQLException")],
            "SQLException",
        ),
        (&[("http.status_code", "500"), ("error.type", "500")], "HTTP 500"),
        (
            &[("grpc.status_code", "13"), ("error.type", "INTERNAL")],
            "gRPC INTERNAL",
        ),
        (&[("error.type", "_OTHER")], "_OTHER"),
        (
            &[("outcome", "SERVER_ERROR"), ("status", "500"), ("exception", "none")],
            "HTTP 500",
        ),
        (&[("outcome", "SERVER_ERROR"), ("exception", "SoldOut")], "SoldOut"),
    ];
    for (pairs, expected) in cases {
        assert_eq!(error(&span("GET", SpanKind::SERVER, pairs)).as_deref(), Some(expected));
    }
}

#[test]
fn the_operation_adds_what_the_name_lacks() {
    let route = [("http.route", "/cart")];
    let select = [
        ("db.statement", "SELECT a FROM t WHERE id = 7"),
        ("net.peer.name", "db"),
    ];
    let redis = [
        ("db.statement", "GET cart:ada"),
        ("db.system", "redis"),
        ("net.peer.name", "cache"),
    ];
    let cases = [
        (span("GET /cart", SpanKind::SERVER, &route), "GET /cart"),
        (span("handler", SpanKind::INTERNAL, &route), "handler /cart"),
        (
            span("POST", SpanKind::CLIENT, &[("http.url", "http://pay/a")]),
            "POST pay",
        ),
        (
            span("SELECT shop", SpanKind::CLIENT, &select),
            "SELECT a FROM t WHERE id = ?",
        ),
        (span("GET", SpanKind::CLIENT, &redis), "GET cache"),
        (span("work", SpanKind::INTERNAL, &[]), "work"),
    ];
    for (span, expected) in cases {
        assert_eq!(operation(&span), expected);
        let Column::Computed(column) = DerivedField::Operation.column() else {
            panic!("not computed");
        };
        assert_eq!(column.evaluate(&span), Some(expected.into()));
    }
}

#[test]
fn executions_of_one_statement_have_one_text() {
    let cases = [
        (
            "SELECT *\n  FROM t1 WHERE a = 'it''s' AND b > 1.5e3",
            "SELECT * FROM t1 WHERE a = ? AND b > ?",
        ),
        (
            "select \"a 1\" from `t 2` where a in ($1,$2, $3)",
            "select \"a 1\" from `t 2` where a in (?)",
        ),
        (
            "INSERT INTO t VALUES (%(a)s, %s), (3, 'x\\'y')",
            "INSERT INTO t VALUES (?)",
        ),
        ("/* traceparent='00-ab' */ SELECT é -- note\nFROM t", "SELECT é FROM t"),
        (
            "SELECT a % size, b::int FROM t WHERE c = 'cut",
            "SELECT a % size, b::int FROM t WHERE c = ?",
        ),
        (
            r#"{"email": {"$in": ["ada@x", "bob@x"]}}"#,
            r#"{"email": {"$in": [?]}}"#,
        ),
        (
            r"a LIKE ? ESCAPE '\' AND b = 'c' AND d%(e+1)",
            "a LIKE ? ESCAPE ? AND b = ? AND d%(e+?)",
        ),
        (r#"{"find": "users", "limit": 5}"#, r#"{"find": ?, "limit": ?}"#),
    ];
    for (statement, expected) in cases {
        assert_eq!(normalize(statement), expected);
    }
    assert_eq!(normalize(&"é".repeat(9_000)).chars().count(), 1_001);
}

proptest! {
    #[test]
    fn normalizing_never_lengthens_a_statement(statement in r#"[-/*'"`\\$%()s:,? \né1]{0,40}"#) {
        prop_assert!(normalize(&statement).len() <= statement.len());
    }
}
