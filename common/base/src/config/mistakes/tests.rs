use super::*;
use clap::value_parser;
use std::fs;

fn string_flag(name: &'static str, placeholder: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(placeholder)
}

fn path_flag() -> Arg {
    string_flag("storageDataPath", "PATH").value_parser(value_parser!(PathBuf))
}

fn list_flag(name: &'static str, placeholder: &'static str) -> Arg {
    string_flag(name, placeholder)
        .action(ArgAction::Append)
        .value_delimiter(',')
}

fn message(arg: &Arg, value: &str) -> String {
    check_value(arg, value).expect_err(value).to_string()
}

#[test]
fn the_right_spelling_is_proposed() {
    let home = std::env::home_dir().unwrap().join("no-such-data");
    let home = home.to_str().unwrap();
    let url = string_flag("backup.url", "URL");
    let number = string_flag("search.maxTraces", "N").value_parser(value_parser!(u32));
    for (arg, value, spelling) in [
        (&path_flag(), "\"/no/data\"", "/no/data"),
        (&path_flag(), "'/no/data'\r", "/no/data"),
        (&path_flag(), "“/no/data”", "/no/data"),
        (&path_flag(), "/no/data\"", "/no/data"),
        (&path_flag(), " /no/data", "/no/data"),
        (&path_flag(), "/no/data\r", "/no/data"),
        (&path_flag(), "\u{feff}/no/data", "/no/data"),
        (&path_flag(), "=/no/data", "/no/data"),
        (&path_flag(), "/no/data  # the disk", "/no/data"),
        (&path_flag(), "file:///no/data", "/no/data"),
        (&path_flag(), "~/no-such-data", home),
        (&path_flag(), "\"~/no-such-data\"", home),
        (&url, "file://~/no-such-data", &format!("file://{home}")),
        (&url, "s3://bucket/prefix\r", "s3://bucket/prefix"),
        (&url, "\"http://host/?a=b\"", "http://host/?a=b"),
        (&number, "\"10\"", "10"),
        (&string_flag("cluster.zone", "NAME"), "a ", "a"),
        (&string_flag("notifier.nonProduction", "REGEX"), "'^(a|b)$'", "^(a|b)$"),
        (&list_flag("storageNode", "ADDR"), "\"a:1,b:1\"", "a:1,b:1"),
        (&list_flag("storageNode", "ADDR"), "'a:1', 'b:1'", "a:1,b:1"),
    ] {
        let message = message(arg, value);
        assert!(
            message.ends_with(&format!("; write {spelling}")),
            "{value:?}: {message}"
        );
    }
}

#[test]
fn no_spelling_is_guessed_and_no_secret_is_shown() {
    let url = string_flag("remoteWrite.url", "URL");
    for (arg, value, kind) in [
        (&path_flag(), "$HOME/data", MistakeKind::Variable),
        (&path_flag(), "/data/$name", MistakeKind::Variable),
        (&path_flag(), "/data/vt${N}", MistakeKind::Variable),
        (&path_flag(), "/data/%{POD}", MistakeKind::Variable),
        (&path_flag(), "/data/{{ .Name }}", MistakeKind::Variable),
        (&path_flag(), "\"$HOME/data\"", MistakeKind::Quotes),
        (&path_flag(), "~ann/data", MistakeKind::Tilde),
        (&path_flag(), "--retentionPeriod=3d", MistakeKind::Flag),
        (&path_flag(), "/data -retentionPeriod=3d", MistakeKind::Flag),
        (&path_flag(), "s3://bucket/data", MistakeKind::Url),
        (
            &list_flag("storageNode", "ADDR"),
            "a:1,$(POD).b:1",
            MistakeKind::Variable,
        ),
        (
            &list_flag("storageNode", "ADDR"),
            "[\"a:1\",\"b:1\"",
            MistakeKind::Quotes,
        ),
        (&url, "'http://ann:hunter2@host'", MistakeKind::Quotes),
        (&string_flag("a.bearerToken", "TOKEN"), "'hunter2'", MistakeKind::Quotes),
        (
            &string_flag("a.password", "PASSWORD"),
            "hunter2\r",
            MistakeKind::Whitespace,
        ),
    ] {
        let message = message(arg, value);
        assert!(message.starts_with(&kind.to_string()), "{value:?}: {message}");
        assert!(
            !message.contains("write") && !message.contains("hunter2"),
            "{value:?}: {message}"
        );
    }
}

#[test]
fn legitimate_values_are_accepted() {
    for (arg, values) in [
        (
            path_flag(),
            ["/my data/ann's - copy", "./~data", "/mnt/c$/vt~1", "-"].as_slice(),
        ),
        (
            string_flag("a.password", "PASSWORD"),
            &["\"quoted\"", "~$(x) ", "--a=b"],
        ),
        (string_flag("a.bearerToken", "TOKEN"), &["~a.b-c\n"]),
        (
            string_flag("a.username", "NAME"),
            &["robot$backup", "span.$ai_model", "o'neil", ""],
        ),
        (string_flag("a.nonProduction", "REGEX"), &["^dev$|^(test)${1}", " a"]),
        (string_flag("usage.currency", "TEXT"), &["$", "US$ "]),
        (
            string_flag("a.url", "URL"),
            &["http://ann:$Ecret\"@host/~ann?$filter=a\n"],
        ),
        (list_flag("storageNode", "ADDR"), &["a:1, b:1\r"]),
    ] {
        for value in values {
            assert!(check_value(&arg, value).is_ok(), "{value:?}");
        }
    }
}

#[test]
fn data_under_the_literal_path_is_not_left_behind() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["$(POD_NAME)", "data ", "\"data"] {
        let literal = format!("{}/{name}", dir.path().display());
        fs::create_dir(&literal).unwrap();
        assert!(!message(&path_flag(), &literal).contains("earlier start"), "{name}");

        fs::write(format!("{literal}/$File"), "spans").unwrap();
        for (arg, value) in [
            (path_flag(), literal.clone()),
            (string_flag("backup.url", "URL"), format!("file://{literal}")),
        ] {
            let message = message(&arg, &value);
            let (_, spelling) = message.rsplit_once("write ").unwrap();
            assert_eq!(spelling, format!("{value}/"), "{message}");
            assert!(check_value(&arg, spelling).is_ok(), "{spelling}");
        }
        assert!(check_value(&path_flag(), &format!("{literal}/$File")).is_ok());
    }
    let message = message(&string_flag("bucket.url", "URL"), "s3://bucket/$(CLUSTER)");
    assert!(message.contains("first copy its objects"), "{message}");
}

#[test]
fn numbers_are_respelled_only_with_the_same_meaning() {
    for (name, value, spelling) in [
        ("search.maxTraces", "1e+06", Some("1000000")),
        ("search.maxTraces", "1.5e3", Some("1500")),
        ("memory.allowedBytes", "512Mi", Some("512MiB")),
        ("retention.maxDiskUsagePercent", "90%", Some("90")),
        ("retention.maxDiskUsagePercent", "0.9", None),
        ("retention.maxDiskUsagePercent", "1.0", None),
        ("retention.maxDiskSpaceUsageBytes", "90%", None),
        ("cluster.balanceShare", "50%", None),
        ("search.maxTraces", "1.000", None),
        ("search.maxTraces", "10k", None),
        ("search.maxTraces", "1e-400", None),
        ("search.maxTraces", "1e30", None),
    ] {
        assert_eq!(respell_number(name, value).as_deref(), spelling, "{name}={value}");
    }
}

#[test]
fn a_directory_is_not_moved_onto_another_one_with_content() {
    let [literal, intended] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [literal, intended] = [&literal, &intended].map(|dir| dir.path().to_str().unwrap());
    let describe = |spelling: &str| advice::describe(literal, Some(literal), Some(spelling));
    fs::write(format!("{literal}/format"), "").unwrap();
    assert!(describe(intended).contains("move that directory"));
    fs::write(format!("{intended}/format"), "").unwrap();
    for spelling in [intended, format!("file://{intended}").as_str()] {
        let message = describe(spelling);
        assert!(
            !message.contains("move that") && message.contains("Keep both"),
            "{message}"
        );
    }
}
