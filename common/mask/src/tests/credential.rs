//! Tests of the default rule.

use super::{ALL_BUILTIN_RULES, MaskRules, array, map, rules, stored, text};
use crate::may_have_credential;
use prost::Message as _;

const AUTHORIZATION: &str = "http.request.header.authorization";

/// In each value, `«…»` encloses what is masked.
const CASES: &[(&str, &str)] = &[
    (AUTHORIZATION, "Bearer «abc»"),
    (AUTHORIZATION, "«Custom abc def»"),
    (AUTHORIZATION, "REDACTED"),
    (AUTHORIZATION, ""),
    ("HTTP.Request.Headers.Proxy_Authorization", "Basic «YTpi»"),
    ("rpc.grpc.request.metadata.authorization", "«secret»"),
    ("http.request.header.cookie", "«theme=dark; sid=17»"),
    ("http.response.header.set_cookie", "«sid=17; Path=/»"),
    ("http.request.header.x_api_key", "«secret»"),
    ("http.request.header.x-amz-security-token", "«secret»"),
    ("X-Api-Key", "«secret»"),
    ("authorization", "Bearer «a1b2c3»"),
    ("http.cookie", "«sid=17»"),
    (
        "http.request.headers",
        r#"{"accept":"*/*","authorization":"Bearer «a1b2c3»","x-api-key":"«a1b2c3»"}"#,
    ),
    ("payment.authorization", "A1B2C3D4"),
    ("authorization", "Basic plan"),
    ("favorite.cookie", "oatmeal"),
    ("api_key", "production"),
    ("http.request.header.idempotency-key", "a1b2c3d4"),
    ("http.request.header.x-page-token", "a1b2c3d4"),
    ("url.full", "https://ann:«p%40ss»@example.com/a?b=c"),
    ("http.url", "https://example.com/?a=1&access_token=«abc»&b=2#top"),
    ("http.url", "https://example.com/#id_token=«a.b.c»&state=1"),
    ("http.target", "/a?token=«a1b2c3d4»&api_key=«abcd»&client_secret=«abcd»"),
    ("url.query", "sig=«a1b2%2Bc3d4%3D»&sv=2024"),
    (
        "url.full",
        "https://s3/a?X-Amz-Date=20270101T000000Z&X-Amz-Signature=«a1b2c3d4»",
    ),
    ("url.full", "/login?next=%2Fa%3Faccess_token%3D«abcd»%26b%3D1&c=2"),
    (
        "http.request.header.referer",
        "https://example.com/?password=«pässword»",
    ),
    (
        "url.full",
        "https://example.com:8443/users/ann@example.com?email=ann@example.com",
    ),
    (
        "url.full",
        "/a?page_token=a1b2c3d4&nextToken=a1b2c3d4&from_token=0xa1b2c3d4&token=ETH",
    ),
    (
        "url.full",
        "/a?key=a1b2c3d4&sort_key=a1b2c3d4&keyword=a1b2c3d4&has_password=1&pwd=/tmp",
    ),
    ("url.full", "/a?signature=required&sig=REDACTED&access_token="),
    ("url.query", "key=«AIzaSyA-0123456789»&alt=sse"),
    ("url.full", "ssh://git@example.com/a.git"),
    ("db.connection_string", "postgres://app:«secret»@db:5432/shop"),
    ("db.connection_string", "Server=db;Password=«a b&c#d»;User Id=app"),
    ("db.connection_string", "Password=«a b»;Server=db"),
    ("db.connection_string", "Server=db; Password = «abc»; User Id=app"),
    ("db.connection_string", "Driver={x};Pwd=«{a;b}»;Uid=app"),
    ("db.connection_string", "host=db password=«a&b» user=app"),
    ("db.connection_string", "host=db password='«a b»' user=app"),
    ("db.connection_string", "host=db password= user=app"),
    ("db.connection_string", "cache:6379,password=«abc»,ssl=true"),
    (
        "azure.ConnectionString",
        "AccountName=a;AccountKey=«a1b2==»;EndpointSuffix=b",
    ),
    ("db.url", "jdbc:sqlserver://db;password=«a&b»;user=app"),
    ("db.dsn", "app:«secret»@tcp(db:3306)/shop"),
    ("db.query.text", "UPDATE users SET password='secret'"),
    ("search.query", "password=secret"),
    ("note", "https://ann:secret@example.com Bearer a1b2c3d4"),
];

#[test]
fn only_evident_credentials_are_masked() {
    let rules = MaskRules::default();
    for (key, case) in CASES {
        let sent = text(key, &case.replace(['«', '»'], ""));
        let parts: Vec<&str> = case.split(['«', '»']).step_by(2).collect();
        let expected = text(key, &parts.join("[masked:credential]"));
        if expected != sent {
            assert!(may_have_credential(key.as_bytes(), &sent.encode_to_vec()), "{case}");
        }
        assert_eq!(stored(&rules, vec![sent]), [expected]);
    }
}

#[test]
fn a_harmless_url_of_any_length_needs_no_pass() {
    let url = format!("https://example.com/?page=2&q={}", "a".repeat(500));
    for attribute in [text("url.full", &url), array("http.request.header.referer", &[&url])] {
        assert!(!may_have_credential(
            attribute.key.as_bytes(),
            &attribute.encode_to_vec()
        ));
    }
}

#[test]
fn arrays_and_maps_are_masked() {
    let attributes = |secret: &str| {
        vec![
            array("http.request.header.cookie", &[secret, secret]),
            map("request.headers", vec![text("api-key", secret), text("host", "a")]),
            map("settings", vec![text("api-key", "production")]),
        ]
    };
    assert_eq!(
        stored(&MaskRules::default(), attributes("secret")),
        attributes("[masked:credential]")
    );
}

#[test]
fn a_file_adds_to_the_default_unless_it_changes_it() {
    let rule = |keys: &str| format!("[[rule]]\n{keys}");
    for (file, expected) in [
        ("builtin = 'email'".to_owned(), Some("Bearer [masked:credential]")),
        (
            rule("name = 'credential'\npattern = 'x'"),
            Some("Bearer [masked:credential]"),
        ),
        (ALL_BUILTIN_RULES.to_owned(), Some("Bearer [masked:bearer_token]")),
        ("builtin = 'none'".to_owned(), Some("Bearer abc")),
        (
            rule("builtin = 'credential'\nexcept = '*.authorization'"),
            Some("Bearer abc"),
        ),
        (rule("builtin = 'credential'\naction = 'drop'"), None),
    ] {
        let rules = rules(&file);
        let attributes = stored(&rules, vec![text(AUTHORIZATION, "Bearer abc")]);
        assert_eq!(
            attributes.first(),
            expected.map(|it| text(AUTHORIZATION, it)).as_ref(),
            "{file}"
        );
        assert_eq!(
            rules.mask_attribute(AUTHORIZATION, "Bearer abc").as_deref(),
            expected,
            "{file}"
        );
    }
    let hashing = rules(&rule("name = 'a'\nattributes = '*.authorization'\naction = 'hash'"));
    let hash = |value| hashing.mask_attribute(AUTHORIZATION, value).unwrap();
    assert!(hash("Bearer abc").starts_with("[hashed:") && hash("Bearer abc") != hash("Bearer abd"));
}
