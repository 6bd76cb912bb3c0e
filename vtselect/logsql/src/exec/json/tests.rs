use proptest::prelude::*;

use super::*;

fn fields(text: &str) -> Option<Vec<(String, String)>> {
    object_fields(text, &[])
}

fn pairs(pairs: &[(&str, &str)]) -> Option<Vec<(String, String)>> {
    Some(pairs.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect())
}

#[test]
fn objects_become_fields() {
    assert_eq!(fields("{}"), pairs(&[]));
    assert_eq!(
        fields(
            r#"{"a":{"b":{"c":"x\n\u00e9\ud83d\ude00"}}, "d" : [1, "q\"" , {"e":null}],"f":-1.5e3,"g":null,"h":true,"i":NaN}"#
        ),
        pairs(&[
            ("a.b.c", "x\né😀"),
            ("d", r#"[1,"q\"",{"e":null}]"#),
            ("f", "-1.5e3"),
            ("h", "true"),
            ("i", "NaN"),
        ])
    );
    assert_eq!(fields(" \n\t{} "), Some(Vec::new()));
    for invalid in [
        "",
        "foo",
        "[1]",
        "{\"a\"}",
        "{\"a\":1,}",
        "{\"a\":1",
        "{\"a\":b}",
        "{} x",
        "\u{a0}{}",
        "{\"a\":\"b}",
    ] {
        assert_eq!(fields(invalid), None, "{invalid}");
    }
}

#[test]
fn only_an_object_with_an_oversized_name_stays_json() {
    let longest = "k".repeat(MAX_OBJECT_NAME_BYTES);
    assert_eq!(
        fields(&format!(
            r#"{{"{longest}":{{"a":1}},"{longest}x":{{"a":2}},"{longest}y":3}}"#
        )),
        Some(vec![
            (format!("{longest}.a"), "1".to_owned()),
            (format!("{longest}x"), r#"{"a":2}"#.to_owned()),
            (format!("{longest}y"), "3".to_owned()),
        ])
    );
}

#[test]
fn nested_strings_keep_their_escapes() {
    assert_eq!(
        fields(r#"{"a":["\u00e9\/\\"],"b":"\u00e9\/\\","c":"\ud83d"}"#),
        pairs(&[("a", r#"["\u00e9\/\\"]"#), ("b", "é/\\"), ("c", "\\ud83d")])
    );
}

#[test]
fn empty_names_and_loose_numbers_are_accepted() {
    assert_eq!(fields(r#"{"":.5}"#), pairs(&[("_msg", ".5")]));
    assert_eq!(fields(r#"{"":{"a":1}}"#), pairs(&[(".a", "1")]));
}

#[test]
fn arrays_become_items() {
    assert_eq!(
        array_items(r#"[1,"foo",["bar",12],{"baz":"x"},NaN,null]"#),
        ["1", "foo", r#"["bar",12]"#, r#"{"baz":"x"}"#, "NaN", "null"]
    );
    for invalid in ["", "1", "[foo", "{}", "[1,]", "[]", "[1] x"] {
        assert!(array_items(invalid).is_empty(), "{invalid}");
    }
}

#[test]
fn deep_nesting_is_rejected_without_stack_overflow() {
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    assert!(array_items(&deep).is_empty());
    assert_eq!(array_items("[[[]]]"), ["[[]]"]);
}

#[test]
fn strings_are_escaped() {
    let mut out = String::new();
    write_string(&mut out, "a\"\\\n\t\u{1b}<'é\u{8}");
    assert_eq!(out, r#""a\"\\\n\t\u001b\u003c\u0027é\b""#);
    assert_eq!(encode_object([("a", ""), ("b", "c")].into_iter()), r#"{"b":"c"}"#);
    assert_eq!(encode_array(["", "x"]), r#"["","x"]"#);
}

proptest! {
    #[test]
    fn arrays_and_objects_round_trip(texts in proptest::collection::vec(".{0,8}", 0..4)) {
        let written = encode_array(texts.iter().map(String::as_str));
        prop_assert_eq!(&array_items(&written), &texts);
        let named: Vec<(String, String)> = texts.iter().enumerate().map(|(i, t)| (format!("f{i}"), format!("x{t}"))).collect();
        let written = encode_object(named.iter().map(|(n, v)| (n.as_str(), v.as_str())));
        prop_assert_eq!(fields(&written), Some(named));
    }

    #[test]
    fn arbitrary_input_does_not_panic(text in "[\\[\\]{}\",:\\\\u0-9a-f .é-]{0,40}") {
        let _ = array_items(&text);
        let _ = fields(&text);
    }
}
