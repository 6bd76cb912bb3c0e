//! Tests of typo detection: which queries are rejected, with which suggestion, and which are accepted.

use crate::{ParseContext, TypoSeverity, corrected_query, parse_filter, parse_tolerantly, parse_user_query};
use proptest::prelude::*;

fn rejection_reason(query: &str) -> Option<String> {
    let error = parse_user_query(query, &ParseContext::at(0)).err();
    error.map(|error| error.reason().to_owned())
}

#[test]
fn mistyped_filters_are_rejected_with_a_suggestion() {
    for (query, suggestion) in [
        ("name = x", "write name:=x"),
        ("name=x", "write name:=x"),
        ("\"name\"=\"POST /orders\"", "write name:=\"POST /orders\""),
        ("status_code == 2", "write status_code:=2"),
        ("status_code != 2 kind:=3", "write status_code:!=2"),
        ("duration > 5ms", "write duration:>5ms"),
        ("duration >=5ms", "write duration:>=5ms"),
        ("duration ≥ 5ms", "write duration:>=5ms"),
        ("name:=x duration>5ms", "write duration:>5ms"),
        ("name =~ \"GET.*\"", "write name:~\"GET.*\""),
        ("name ~ GET", "write name:~GET"),
        ("service = checkout", "write \"resource_attr:service.name\":=checkout"),
        (
            "service.name=checkout",
            "write \"resource_attr:service.name\":=checkout",
        ),
        ("http.route = \"/x\"", "write \"span_attr:http.route\":=\"/x\""),
        (
            "\"span_attr:http.route\" = \"/x\"",
            "write \"span_attr:http.route\":=\"/x\"",
        ),
        ("!(name:a or (kind:2 name = x))", "write name:=x"),
        ("* | stats by (name) count() n | n > 5", "write n:>5"),
        ("* | stats count() if (status_code = 2) n", "write status_code:=2"),
        ("trace_id:in(name = x | fields trace_id)", "write name:=x"),
        (
            "service.name:=checkout",
            "write \"resource_attr:service.name\":=checkout",
        ),
        ("http.route:\"/x\" kind:2", "write \"span_attr:http.route\":\"/x\""),
        ("{service.name=\"x\"}", "write resource_attr:service.name=\"x\""),
        ("name:GET*cart", "write name:~\"^GET.*cart$\""),
        ("kind:2 name:*cart", "write name:~\"cart$\""),
        ("name:(x or !=\"GET /\"*/items*)", "write name:!~\"^GET /.*/items\""),
        (
            "\"span_attr:http.route\":=/v1.0/*/items",
            "write \"span_attr:http.route\":~\"^/v1\\\\.0/.*/items$\"",
        ),
        ("name:x _time:now-7d", "write _time:>=now-7d"),
        ("name:x _time:1799525849", "write _time:>=1799525849"),
        ("_time:[now, now-1h]", "write [now-1h, now]"),
        ("duration:range(8ms, 5ms)", "write range[5ms, 8ms]"),
        ("name:=\"x\"; kind:2", "put a space between"),
        ("{name=\"x\";resource_attr:service.name=\"y\"}", "put a space between"),
        ("* | format \"span_attr:\"*", "move it inside the quotes"),
        ("* | json", "write unpack_json from"),
        ("name:x | tail -5", "write last 10 by"),
        ("* | group by (name)", "write stats by"),
        ("* | stats by (name) count() c | having c:>5", "write filter"),
        ("name like \"x%\"", "write name:~"),
        ("duration between 1ms and 5ms", "write duration:range["),
        ("kind in (2, 3)", "write kind:in(...)"),
        ("kind not in (2, 3)", "write !kind:in(...)"),
        ("name:a && name:b", "write 'and'"),
        ("name:=x && kind:=2", "write 'and'"),
        ("name:=x&&kind:=2", "write ' and '"),
        ("name:==x", "write name:=x"),
        ("duration:=>5ms", "write duration:>=5ms"),
        ("name:=~\"x\"", "write name:~\"x\""),
        ("duration:>100 ms", "write 100ms"),
        ("(duration:<=1.5 s) name:x", "write 1.5s"),
        ("name:=POST /orders", "write \"POST /orders\""),
        ("name:=process order", "write \"process order\""),
        ("name is null", "write name:\"\" for no value"),
        ("parent_span_id exists", "write parent_span_id:*"),
        ("span_attr:http.route:=\"/x\"", "write \"span_attr:http.route\":=\"/x\""),
        ("resource_attr:service.name:x", "write \"resource_attr:service.name\":x"),
        (
            "span_attr:http.status_code>499",
            "write \"span_attr:http.status_code\":>499",
        ),
        (
            "event:event_attr:exception.type:Oops",
            "write \"event:event_attr:exception.type\":Oops",
        ),
        ("span_attr:x", "write \"span_attr:x\":*"),
        ("service:=shop", "write \"resource_attr:service.name\":=shop"),
        ("status:=error", "write status_code:=error"),
        ("!traceId:=5b", "write trace_id:=5b"),
        (
            "resource.service.name:=shop",
            "write \"resource_attr:service.name\":=shop",
        ),
        ("span.http.route:=\"/a\"", "write \"span_attr:http.route\":=\"/a\""),
        ("span_attr.http.route:=\"/a\"", "write \"span_attr:http.route\":=\"/a\""),
        ("{status=\"error\"}", "write status_code:=\"error\" outside"),
        ("{kind!=\"server\"}", "write kind:!=\"server\" outside"),
        (
            "{resource.service.name=\"x\"}",
            "write resource_attr:service.name=\"x\"",
        ),
        (
            "{http.route=~\"/a.*\"}",
            "write \"span_attr:http.route\":~\"/a.*\" outside",
        ),
        ("{status not_in (\"2\")}", "write !status_code:in(\"2\") outside"),
        ("{env=\"prod\"}", "write \"span_attr:env\":=\"prod\" outside"),
        ("duration:>100ms <800ms", "write duration:<800ms"),
        ("duration:>100ms and <800ms", "write duration:<800ms"),
        ("name:=a or =b", "write name:=b"),
        ("name:~GET|POST", "write name:~\"GET|POST\""),
        ("name:=GET|POST|PUT", "write name:in(GET, POST, PUT)"),
        ("* | stats by (_time:1M) count()", "write month, or 1m for minutes"),
        ("kind:2 _time:15 min", "write 15m"),
        ("_time:\"2 hours\"", "write 2h"),
        ("_time:last 1h", "write 1h"),
        ("* | sort by duration desc", "write by (duration desc)"),
        ("* | first 3 by \"span_attr:a b\"", "write by (\"span_attr:a b\")"),
        ("* | stats by (name) p95(duration)", "write quantile(0.95, ...)"),
        ("* | stats mean(duration)", "write avg(...)"),
        (
            "kind:2 5b8efff798038103d269b633813fc60c",
            "write trace_id:=5b8efff798038103d269b633813fc60c",
        ),
        ("* | stats by (_time:60) count()", "write 60s"),
        ("* | stats by (_time:5min) count()", "write 5m"),
        ("* | stats by (_time:1month) count()", "day or month"),
        ("* | stats by (_time:1d offset 2) count()", "write 2s"),
    ] {
        let reason = rejection_reason(query).unwrap_or_else(|| panic!("{query} is accepted"));
        assert!(reason.contains(suggestion), "{query}: {reason}");
    }
}

#[test]
fn query_is_corrected_if_every_typo_has_one_correction() {
    let corrected = |input| corrected_query(input, &ParseContext::at(0));
    for (input, expected) in [
        ("service = shop", r#""resource_attr:service.name":=shop"#),
        ("(name=a)", "(name:=a)"),
        ("(name= x or kind =2) duration>1s", "(name:=x or kind:=2) duration:>1s"),
        (
            "name == é and http.route =~ \"^/a\"",
            r#"name:=é and "span_attr:http.route":~"^/a""#,
        ),
        ("status = failed | limit 1", "status_code:=error | limit 1"),
        ("status>=500", r#""span_attr:http.response.status_code":>=500"#),
        (
            "!traceId:=5b \"service\":x",
            r#"!trace_id:=5b "resource_attr:service.name":x"#,
        ),
        ("http.x-y:1", r#""span_attr:http.x-y":1"#),
        (
            "span_attr:a.b:=1 span_attr:c>2 span_attr:d",
            r#""span_attr:a.b":=1 "span_attr:c":>2 "span_attr:d":*"#,
        ),
        ("kind not in (2, 3) && name in (a)", "!kind:in (2, 3) and name:in (a)"),
        (
            "name:==x name:=~\"y\" duration:=>5ms",
            "name:=x name:~\"y\" duration:>=5ms",
        ),
        ("duration:>100 ms", "duration:>100ms"),
        ("duration:>1ms <8ms", "duration:>1ms duration:<8ms"),
        ("name:=POST /orders", r#"name:="POST /orders""#),
        (
            "5b8efff798038103d269b633813fc60c",
            "trace_id:=5b8efff798038103d269b633813fc60c",
        ),
        ("* | stats count() n | n > 5", "* | stats count() n | n:>5"),
    ] {
        assert_eq!(corrected(input).as_deref(), Some(expected), "{input}");
    }
    let too_many_typos = "name = x ".repeat(17);
    for input in [
        "name:=x",
        "timeout",
        "name = x timeout:(",
        "kind = http",
        "name =",
        &too_many_typos,
    ] {
        assert_eq!(corrected(input), None, "{input}");
    }
}

#[test]
fn message_searches_on_spans_are_rejected() {
    for (query, suggestion) in [
        ("error", "write status_code:=error, or name:error"),
        (
            "\"GET /cart\"",
            "write name:\"GET /cart\", status_message:\"GET /cart\"",
        ),
        ("name:=x OR timeout", "write name:timeout"),
        ("_time:5m err*", "write name:err*"),
        ("name:=x -healthz", "write name:healthz"),
        ("!i(Healthz)", "write name:i(Healthz)"),
        ("*refused*", "write name:*refused*"),
        ("name:x =y", "write name:=y"),
        (":shop", "write name:shop"),
        ("in(a, b)", "write name:in(a,b)"),
        ("_msg:timeout", "a field other than '_msg'"),
        ("_msg:(timeout)", "write name:(timeout)"),
        ("\"\"", "write * for all spans"),
        ("* | stats count() if (timeout) n", "write name:timeout"),
        ("* | stats by (name) count() n | checkout", "write FIELD:checkout"),
        ("trace_id:in(timeout | fields trace_id)", "write name:timeout"),
    ] {
        let reason = rejection_reason(query).unwrap_or_else(|| panic!("{query} is accepted"));
        assert!(reason.contains(suggestion), "{query}: {reason}");
    }
}

#[test]
fn intentional_queries_are_accepted() {
    for query in [
        "name:=x kind :2",
        "* | unpack_json | a.b:c",
        "* | unpack_json | errors like these contains x",
        "* | unpack_json | error timeout -\"not found\"",
        "* | unpack_json | error =x",
        "* | unpack_json | error ~\"a|b\"",
        "* | unpack_json | foo in(a, b)",
        "* | unpack_json | foo-bar https://example.com/?a=b",
        "name:=x kind:>1 duration:>=5ms status_code:!=2",
        "name: = x",
        "name : x",
        "name:(x or = y)",
        "name:(*cart* or GET* or =GET*) kind:*",
        "name:*|count()",
        "* | unpack_json | 5b8efff798038103d269b633813fc60c",
        "trace_id:5b8efff798038103d269b633813fc60c",
        "_time:>now-7d _time:[now-7d, now]",
        "_time:>1799525849000 _time:<=1799529472",
        "name:>=\"=\"",
        "name:~\"=x&&y\"",
        "name:=\"x&&y\" name:\"a=b\"",
        "{name=\"x\",resource_attr:service.name=~\"y\"}",
        "{resource_attr:env=\"prod\",kind!=\"2\"}",
        "options(concurrency=2) *",
        "duration:>100 ms:x",
        "_msg:=- _msg:* !_msg:\"\" _msg:\"\"",
        "=-",
        "eq_field(name)",
        "* | unpack_json | foo = bar",
        "* | format \"<name>\" | GET > 5",
        "* | stats count() event | event:>5",
        "* | math a / b as c | filter c:>5",
        "x:in(a=b, c)",
        "{service=~\".*\",env!=\"prod\",pod=\"\"}",
        "service:in(*) status:~\".*\"",
        "name:=x|fields name",
        "name:=x|kind:=2",
        "name:=x|count()",
        "\"name\":\"x\"* | math \"duration\"/2 as d",
        "trace_id:in(\"span_attr:a\":=\"x\" | fields trace_id)",
        "* | unpack_json | json",
        "* | stats by (name) count() table | table:>5",
        "* | stats by (_time:month, duration:1M) count()",
        "* | stats by (_time:60000000000 offset -5h30m) count()",
    ] {
        assert_eq!(rejection_reason(query), None, "{query}");
    }
}

#[test]
fn a_typo_is_mild_if_the_query_can_still_match() {
    use TypoSeverity::{CanMatch, Malformed, UnknownField};
    for (query, severity) in [
        ("kind:2 !timeout", CanMatch),
        ("timeout or kind:2", CanMatch),
        ("service:=\"\"", CanMatch),
        ("status:!=x", CanMatch),
        ("{service!=\"x\"}", CanMatch),
        ("{service=\"x\" or name=\"y\"}", CanMatch),
        ("* | stats by (service) count()", CanMatch),
        ("* | stats count() if (timeout) n", CanMatch),
        ("name:in(a, *)", CanMatch),
        ("!name:contains_any(*, a)", CanMatch),
        ("{name in (a, *)}", CanMatch),
        ("service:=x", UnknownField),
        ("{service=\"x\"}", UnknownField),
        ("tags.path:a or tags.path:b", UnknownField),
        ("resource_attr:service.name: \"nginx\"", UnknownField),
        ("timeout or refused", UnknownField),
        ("!timeout name = x", Malformed),
    ] {
        for rejected in [CanMatch, UnknownField, Malformed] {
            let parsed = parse_tolerantly(query, &ParseContext::at(0), rejected);
            let has_warning = parsed.ok().map(|(_, warning)| warning.is_some());
            assert_eq!(
                has_warning,
                (severity < rejected).then_some(true),
                "{query} {rejected:?}"
            );
        }
    }
}

proptest! {
    /// With any operator between a known field and a value, the query must fail instead of silently returning no rows.
    #[test]
    fn a_comparison_without_colon_is_never_accepted(
        field in prop::sample::select(&["name", "duration", "kind", "trace_id", "http.route"][..]),
        operator in prop::sample::select(&["=", "==", "!=", "<>", ">", ">=", "<", "<=", "~", "=~", "!~", "≥", "≤", "≠"][..]),
        value in "[a-z0-9]{1,5}|\"[a-z /]{1,9}\"",
        before in " ?",
        after in " ?",
        around in prop::sample::select(&[("", ""), ("kind:=1 ", ""), ("(", ")"), ("!", ""), ("a:b or ", " c:d"), ("* | filter ", " | limit 5")][..]),
    ) {
        let filter = format!("{field}{before}{operator}{after}{value}");
        let query = format!("{}{filter}{}", around.0, around.1);
        prop_assert!(rejection_reason(&query).is_some(), "{}", query);
        if field == "name" {
            let corrected = corrected_query(&query, &ParseContext::at(0));
            prop_assert!(corrected.is_some_and(|text| text.contains("name:") && text.contains(&value)), "{}", query);
        }
    }

    /// The correction that an error suggests is itself accepted.
    #[test]
    fn suggested_corrections_are_valid(
        field in prop::sample::select(&["name", "duration", "http.route", "service.name", "\"span_attr:a b\""][..]),
        operator in prop::sample::select(&["=", "==", "!=", ">", ">=", "<", "<=", "~", "=~", "!~"][..]),
        value in "v?[0-9]{1,5}|\"[a-z /]{1,9}\"",
    ) {
        let reason = rejection_reason(&format!("{field} {operator} {value}")).expect("the filter is rejected");
        let (_, proposal) = reason.split_once("write ").expect("a proposal");
        prop_assert_eq!(rejection_reason(proposal), None);
        prop_assert!(parse_filter(proposal, &ParseContext::at(0)).is_ok());
    }
}
