//! Files of rules as people write and save them.

use super::{ALL, Rules, rules};
use crate::mask::{Action, HashKey};

#[test]
fn a_rule_takes_the_place_of_the_built_in_one_unless_it_is_for_some_attributes() {
    let of_email = |rule: &str| {
        let rules = rules(&format!("{ALL}[[rule]]\nbuiltin = 'email'\naction = 'hash'\n{rule}"));
        let own = rules.list().iter().filter(|rule| rule.name.contains("email"));
        own.map(|rule| rule.action).collect::<Vec<_>>()
    };
    assert_eq!(of_email(""), [Action::Hash]);
    assert_eq!(
        of_email("name = 'user_email'\nattributes = 'user.*'"),
        [Action::Hash, Action::Mask]
    );
}

#[test]
fn files_of_windows_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let (file, key) = (dir.path().join("mask.toml"), dir.path().join("key"));
    std::fs::write(&file, "\u{feff}[[rule]]\r\nbuiltin = 'email'\r\naction = 'hash'\r\n").unwrap();
    std::fs::write(&key, "\u{feff}a key for the tests\r\n").unwrap();
    let read = Rules::read(&file, Some(HashKey::read(&key).unwrap())).unwrap();
    let plain = rules("[[rule]]\nbuiltin = 'email'\naction = 'hash'");
    assert_eq!(read.message("ann@example.com"), plain.message("ann@example.com"));
    std::fs::write(&key, "short\n").unwrap();
    assert!(HashKey::read(&key).unwrap_err().to_string().contains("openssl rand"));
}

#[test]
fn mistakes_are_named() {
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
        let error = Rules::parse(file, None).err().unwrap_or_default();
        assert!(error.contains(expected), "{file}: {error}");
    }
}
