//! Tests of parsing rules files, including common mistakes and encodings.

use super::{ALL_BUILTIN_RULES, MaskRules, rules};
use crate::{MaskHashKey, MaskRuleAction};

#[test]
fn custom_rule_replaces_the_built_in_one_unless_it_lists_attributes() {
    let email_actions = |rule: &str| {
        let rules = rules(&format!(
            "{ALL_BUILTIN_RULES}[[rule]]\nbuiltin = 'email'\naction = 'hash'\n{rule}"
        ));
        let email_rules = rules.list().iter().filter(|rule| rule.name.contains("email"));
        email_rules.map(|rule| rule.action).collect::<Vec<_>>()
    };
    assert_eq!(email_actions(""), [MaskRuleAction::Hash]);
    assert_eq!(
        email_actions("name = 'user_email'\nattributes = 'user.*'"),
        [MaskRuleAction::Hash, MaskRuleAction::Mask]
    );
}

#[test]
fn files_with_bom_and_crlf_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mask.toml");
    let key = dir.path().join("key");
    std::fs::write(&file, "\u{feff}[[rule]]\r\nbuiltin = 'email'\r\naction = 'hash'\r\n").unwrap();
    std::fs::write(&key, "\u{feff}a key for the tests\r\n").unwrap();
    let read = MaskRules::read(&file, Some(MaskHashKey::read(&key).unwrap())).unwrap();
    let plain = rules("[[rule]]\nbuiltin = 'email'\naction = 'hash'");
    assert_eq!(read.mask_text("ann@example.com"), plain.mask_text("ann@example.com"));
    std::fs::write(&key, "short\n").unwrap();
    assert!(
        MaskHashKey::read(&key)
            .unwrap_err()
            .to_string()
            .contains("openssl rand")
    );
}

#[test]
fn errors_describe_the_mistake() {
    let many: String = (0..65)
        .map(|n| format!("[[rule]]\nname = 'r{n}'\npattern = 'a'\n"))
        .collect();
    for (file, expected) in [
        ("", "no rule"),
        ("# builtin = 'all'", "no rule"),
        ("builtin = []", "`builtin` is empty"),
        ("builtin = 'mail'", "the built-in rules are private_key"),
        ("builtins = 'all'", "unknown field `builtins`"),
        ("[[rule]]\nname = 'a'", "rule 1 (a): it needs `attributes`"),
        ("[[rule]]\npattern = 'a'", "rule 1: it needs a `name`"),
        ("[[rule]]\nname = 'a\"'\npattern = 'a'", "letters, digits"),
        ("[[rule]]\nname = 'a'\npattern = '('", "unclosed group"),
        ("[[rule]]\nname = 'a'\npattern = \"\\bpin\"", "single quotes"),
        ("[[rule]]\nname = 'a'\nattributes = 'a, b'", "several names"),
        (
            "[[rule]]\nname = 'a'\nattributes = []\npattern = 'a'",
            "`attributes` is empty",
        ),
        ("[[rule]]\nbuiltin = 'email'\npattern = 'a'", "both"),
        (
            "[[rule]]\nbuiltin = 'email'\naction = 'delete'",
            "`mask`, `hash`, `drop`",
        ),
        ("[[rule]]\nbuiltin = 'email'\naction = 'hash'", "--mask.hashKeyFile"),
        ("[[rule]]\nbuiltin = 'email'\n[[rule]]\nbuiltin = 'email'", "two rules"),
        (many.as_str(), "more than 64"),
    ] {
        let error = MaskRules::parse(file, None).err().expect(file).to_string();
        assert!(error.contains(expected), "{file}: {error}");
    }
}
