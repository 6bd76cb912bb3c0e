use super::*;
use crate::telemetry::{LogFormat, LoggerConfig};
use clap::{Args, Command};
use std::ffi::OsString;
use std::path::PathBuf;

/// The doc comment of a flag group, which must not become the binary's description.
#[derive(Args, Debug)]
#[command(next_help_heading = "Storage")]
struct SampleConfig {
    /// Where the data lies.
    #[arg(long = "storageDataPath", default_value = "data", value_name = "PATH")]
    data_path: PathBuf,
    /// How long spans are kept.
    #[arg(long = "retentionPeriod", default_value = "7d", value_parser = Period::parse_months, value_name = "PERIOD")]
    retention_period: Period,
    /// When the log is synced.
    #[arg(long = "storage.walSync", default_value = "interval", value_parser = ["interval", "always", "off"])]
    wal_sync: String,
    /// Refuse everything | always.
    #[arg(long = "insert.disable")]
    insert_disable: bool,
    #[arg(long = "storageNode")]
    nodes: Vec<String>,
    /// Shared by all nodes.
    #[arg(long = "httpAuth.password", value_name = "PASSWORD")]
    password: Option<String>,
    /// Traces per search.
    #[arg(long = "search.maxTraces", default_value_t = 1000)]
    max_traces: u32,
}

fn try_load(args: &[&str], env: &[(&str, &str)]) -> Result<LoadOutcome<SampleConfig>, ConfigError> {
    let args = std::iter::once("sample")
        .chain(args.iter().copied())
        .map(OsString::from);
    let env = env
        .iter()
        .map(|(name, value)| (OsString::from(name), OsString::from(value)));
    load(Command::new("sample").version("1.2.3").about("Shows flags"), args, env)
}

fn run(args: &[&str], env: &[(&str, &str)]) -> (SampleConfig, EffectiveFlags) {
    match try_load(args, env) {
        Ok(LoadOutcome::Run(config, flags)) => (config, flags),
        other => panic!("expected values, got {other:?}"),
    }
}

fn load_error(args: &[&str], env: &[(&str, &str)]) -> String {
    match try_load(args, env) {
        Err(error) => error.to_string(),
        other => panic!("expected an error, got {other:?}"),
    }
}

fn file(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("vt.toml");
    std::fs::write(&path, text).unwrap();
    let flag = format!("--config={}", path.display());
    (dir, flag)
}

#[test]
fn defaults_apply_when_nothing_is_set() {
    let (config, flags) = run(&[], &[("PATH", "/bin"), ("vtx", "1")]);
    assert_eq!(config.data_path, PathBuf::from("data"));
    assert_eq!(config.retention_period, Period::from_days(7));
    assert!(!config.insert_disable && config.nodes.is_empty() && config.password.is_none());
    let flag = flags.get("search.maxTraces").unwrap();
    assert_eq!((flag.value.as_str(), &flag.source), ("1000", &FlagSource::Default));
    assert_eq!(flags.get("envflag.prefix").unwrap().value, "VT_");
}

#[test]
fn flags_take_one_or_two_dashes_and_either_form_of_value() {
    for args in [
        ["-storageDataPath=/x", "-insert.disable"].as_slice(),
        &["--storageDataPath=/x", "--insert.disable=true"],
        &["-storageDataPath", "/x", "--insert.disable"],
        &["--insert.disable", "--storageDataPath", "/x"],
    ] {
        let (config, _) = run(args, &[]);
        assert_eq!(config.data_path, PathBuf::from("/x"), "{args:?}");
        assert!(config.insert_disable, "{args:?}");
    }
    assert!(!run(&["-insert.disable=false"], &[]).0.insert_disable);
    assert_eq!(run(&["-httpAuth.password=a=b"], &[]).0.password.as_deref(), Some("a=b"));
    assert_eq!(
        run(&["-httpAuth.password", "-x"], &[]).0.password.as_deref(),
        Some("-x")
    );
}

#[test]
fn typographic_dashes_are_accepted() {
    for flag in ["–storageDataPath=/x", "—storageDataPath=/x"] {
        assert_eq!(run(&[flag], &[]).0.data_path, PathBuf::from("/x"));
    }
}

#[test]
fn last_value_wins_and_lists_accumulate() {
    let (config, flags) = run(
        &[
            "-search.maxTraces=1",
            "-storageNode=a,b",
            "-search.maxTraces=2",
            "-storageNode=c",
        ],
        &[],
    );
    assert_eq!(config.max_traces, 2);
    assert_eq!(config.nodes, ["a", "b", "c"]);
    assert_eq!(flags.get("storageNode").unwrap().value, "a,b,c");
}

#[test]
fn each_layer_overrides_the_one_below() {
    let (_dir, config_flag) = file(
        "retentionPeriod = \"3d\"\n\"storage.walSync\" = \"off\"\nstorageNode = [\"f\", \"g\"]\n[search]\nmaxTraces = 5\n[insert]\ndisable = true\n",
    );
    let env = [
        ("VT_retentionPeriod", "4d"),
        ("VT_SEARCH_MAXTRACES", "6"),
        ("VT_storageNode", "h,i"),
    ];
    let (config, flags) = run(&[&config_flag, "-search.maxTraces=7"], &env);
    assert_eq!(config.wal_sync, "off");
    assert!(config.insert_disable);
    assert_eq!(config.retention_period, Period::from_days(4));
    assert_eq!(config.nodes, ["h", "i"]);
    assert_eq!(config.max_traces, 7);
    let source = |name| flags.get(name).unwrap().source.clone();
    assert!(matches!(source("storage.walSync"), FlagSource::File(_)));
    assert_eq!(
        source("storageNode"),
        FlagSource::Environment("VT_storageNode".to_owned())
    );
    assert_eq!(source("search.maxTraces"), FlagSource::CommandLine);
    assert_eq!(source("storageDataPath"), FlagSource::Default);
}

#[test]
fn the_file_can_be_named_by_a_variable() {
    let (dir, _) = file("search.maxTraces = 5");
    let path = dir.path().join("vt.toml");
    let (config, _) = run(&[], &[("VT_CONFIG", path.to_str().unwrap())]);
    assert_eq!(config.max_traces, 5);
}

#[test]
fn unknown_names_suggest_the_nearest() {
    assert_eq!(
        load_error(&["-storageDataPaht=/x"], &[]),
        "unknown flag --storageDataPaht; did you mean --storageDataPath?"
    );
    assert_eq!(load_error(&["--qqq"], &[]), "unknown flag --qqq");
    assert_eq!(
        load_error(&["--storage.restoreNode=a"], &[]),
        "unknown flag --storage.restoreNode; only other components have it, so remove it here"
    );
    assert_eq!(
        load_error(&["-httpAuth.username=ann"], &[]),
        "unknown flag --httpAuth.username; configure users with --auth.config"
    );
    assert_eq!(
        load_error(&[], &[("VT_STORAGE_WALSINK", "off")]),
        "unknown environment variable VT_STORAGE_WALSINK; did you mean VT_storage_walSync?"
    );
    let (_dir, config_flag) = file("[search]\nmaxTrace = 5\n");
    let message = load_error(&[&config_flag], &[]);
    assert!(message.starts_with("unknown key \"search.maxTrace\" in "), "{message}");
    assert!(message.ends_with("; did you mean search.maxTraces?"), "{message}");
    let (_dir, config_flag) = file("[search]\nmaxTraces = 5\nstorageDataPath = \"/x\"\n");
    let message = load_error(&[&config_flag], &[]);
    let expected = "unknown key search.storageDataPath; if you mean storageDataPath, put it above [search]";
    assert!(message.ends_with(expected), "{message}");
}

#[test]
fn enumerated_values_are_case_insensitive() {
    let args = ["sample", "-loggerFormat=JSON"].map(OsString::from);
    match load::<LoggerConfig>(Command::new("sample"), args, []) {
        Ok(LoadOutcome::Run(config, _)) => assert_eq!(config.logger_format, LogFormat::Json),
        other => panic!("expected values, got {other:?}"),
    }
}

#[test]
fn bad_values_name_the_flag_and_the_layer() {
    assert_eq!(
        load_error(&["-retentionPeriod=soon"], &[]),
        "invalid value \"soon\" for --retentionPeriod, set by command line: expected a duration: a number with one of the units ms, s, m (minutes), h, d, w or y, got \"soon\""
    );
    assert_eq!(
        load_error(&[], &[("VT_search_maxTraces", "-1")]),
        "invalid value \"-1\" for --search.maxTraces, set by environment variable VT_search_maxTraces: -1 is not in 0..=4294967295"
    );
    assert_eq!(
        load_error(&["-storage.walSync=never"], &[]),
        "invalid value \"never\" for --storage.walSync, set by command line: expected one of interval, always, off"
    );
    assert_eq!(
        load_error(&["-search.maxTraces=90%"], &[]),
        "invalid value \"90%\" for --search.maxTraces, set by command line: expected a whole number, written with digits only"
    );
    assert!(load_error(&["-search.maxTraces=1e+06"], &[]).ends_with("; write 1000000"));
    assert!(!load_error(&["-retentionPeriod=3e+01"], &[]).contains("write"));
    assert!(load_error(&["-search.maxTraces=10\r"], &[]).ends_with("; remove the whitespace around the value"));
    let message = load_error(&["-insert.disable=maybe"], &[]);
    assert!(
        message.starts_with("invalid value \"maybe\" for --insert.disable, set by command line: expected one of"),
        "{message}"
    );
}

#[test]
fn mistakes_are_found_in_all_layers_unless_they_are_overridden() {
    let (dir, config_flag) = file("storageDataPath = \"'/no/data'\"");
    for message in [
        load_error(&["-storageDataPath='/no/data'"], &[]),
        load_error(&[], &[("VT_storageDataPath", "/no/data\r")]),
        load_error(&[&config_flag], &[]),
    ] {
        assert!(message.ends_with("; write /no/data"), "{message}");
    }
    assert_eq!(
        run(&[&config_flag, "-storageDataPath=/x"], &[]).0.data_path,
        PathBuf::from("/x")
    );

    let path = dir.path().join("vt.toml").display().to_string();
    let message = load_error(&[], &[("VT_CONFIG", &format!("\"{path}\""))]);
    assert!(message.ends_with(&format!("; write {path}")), "{message}");
    assert!(!load_error(&["-httpAuth.password=hunter2\r"], &[]).contains("hunter2"));
}

#[test]
fn malformed_arguments_are_rejected() {
    assert_eq!(
        load_error(&["data"], &[]),
        "unexpected argument \"data\": flags begin with one or two dashes"
    );
    assert!(load_error(&["--"], &[]).starts_with("unexpected argument"));
    assert_eq!(
        load_error(&["-storageDataPath"], &[]),
        "the flag --storageDataPath requires a value"
    );
}

#[test]
fn errors_in_the_file_are_reported() {
    let (_dir, config_flag) = file("search.maxTraces = ");
    assert!(load_error(&[&config_flag], &[]).contains("vt.toml"));
    let (_dir, config_flag) = file("\"search.maxTraces\" = 1\n[search]\nmaxTraces = 2\n");
    assert!(load_error(&[&config_flag], &[]).ends_with("\"search.maxTraces\" is set twice"));
    let (_dir, config_flag) = file("retentionPeriod = [\"1d\"]");
    assert!(load_error(&[&config_flag], &[]).ends_with("\"retentionPeriod\" must be a string, a number or a boolean"));
    let (_dir, config_flag) = file("config = \"other\"");
    assert!(load_error(&[&config_flag], &[]).ends_with("\"config\" cannot be set in the file"));
    assert!(load_error(&["--config=/does/not/exist"], &[]).starts_with("configuration file /does/not/exist: "));
}

#[test]
fn variables_can_be_switched_off_or_renamed_on_the_command_line() {
    assert_eq!(
        run(&["-envflag.enable=false"], &[("VT_nonsense", "1")]).0.max_traces,
        1000
    );
    let env = [("TRACES_search_maxTraces", "3"), ("VT_search_maxTraces", "4")];
    assert_eq!(run(&["-envflag.prefix=TRACES_"], &env).0.max_traces, 3);
    assert_eq!(
        run(&["-envflag.prefix="], &[("search_maxTraces", "3"), ("HOME", "/")])
            .0
            .max_traces,
        3
    );
    assert!(load_error(&[], &[("VT_envflag_prefix", "X_")]).contains("only on the command line"));
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    run(
        &[],
        &[
            ("VT_SINGLE_SERVICE_HOST", "10.0.0.1"),
            ("VT_SINGLE_PORT", "tcp://10.0.0.1:10428"),
        ],
    );
}

#[test]
fn two_spellings_of_one_variable_are_rejected() {
    let message = load_error(&[], &[("VT_search_maxTraces", "1"), ("VT_SEARCH_MAXTRACES", "2")]);
    assert_eq!(
        message,
        "the environment variables VT_search_maxTraces and VT_SEARCH_MAXTRACES set the same flag"
    );
}

#[test]
fn secrets_appear_in_no_message() {
    let (config, flags) = run(&["-httpAuth.password=hunter2"], &[]);
    assert_eq!(config.password.as_deref(), Some("hunter2"));
    assert_eq!(flags.get("httpAuth.password").unwrap().value, "secret");
    let (_dir, config_flag) = file("storageNode = http://ann:hunter2@host\n");
    let message = load_error(&[&config_flag], &[]);
    assert!(message.contains("http://secret@host"), "{message}");
}

#[test]
fn help_lists_flags_with_defaults_and_variables() {
    for flag in ["-help", "--help"] {
        let Ok(LoadOutcome::Print(help)) = try_load(&[flag], &[]) else {
            panic!("expected help")
        };
        let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.starts_with("Shows flags Usage: "), "{help}");
        for part in [
            "--retentionPeriod <PERIOD> How long spans are kept [env: VT_retentionPeriod] [default: 7d]",
            "--search.maxTraces <VALUE> Traces per search [env: VT_search_maxTraces] [default: 1000]",
            "--insert.disable",
            "VT_insert_disable",
            "Each flag can also be set by an environment variable (VT_",
        ] {
            assert!(words.contains(part), "{part:?} is missing in:\n{help}");
        }
    }
    let Ok(LoadOutcome::Print(version)) = try_load(&["--version"], &[]) else {
        panic!("expected the version")
    };
    assert_eq!(version.trim(), "sample 1.2.3");
}

#[test]
fn the_documentation_has_a_row_per_flag() {
    #[derive(clap::Args)]
    struct OtherConfig {
        /// How long spans are kept
        #[arg(long = "retentionPeriod", default_value = "1d")]
        retention_period: String,
        #[arg(long = "cacheBytes", help_heading = "Tuning")]
        cache_bytes: Option<u64>,
    }
    let table = FlagTable::default().with::<SampleConfig>(Command::new("sample"));
    let text = table.with::<OtherConfig>(Command::new("other")).markdown();
    for rows in [
        "| `--envflag.prefix` | all | `VT_` |",
        "| `--insert.disable` | sample | `false` | Refuse everything \\| always |\n",
        "| `--retentionPeriod` | sample | `7d` | How long spans are kept |\n| `--retentionPeriod` | other | `1d` |",
    ] {
        assert_eq!(text.matches(rows).count(), 1, "{rows} in {text}");
    }
    let (general, tuning) = text.split_once("## Flags for tuning").unwrap();
    assert!(
        tuning.contains("--cacheBytes") && !general.contains("--cacheBytes"),
        "{text}"
    );
    assert!(text.contains(". One of `interval`, `always`, `off` |"), "{text}");
}

#[test]
fn variables_for_other_binaries_are_ignored() {
    let (_, flags) = run(
        &[],
        &[
            ("VT_addr", "s1:10491"),
            ("VT_CLUSTER_PEERS", "a:1"),
            ("VT_search_maxTraces", "7"),
        ],
    );
    assert_eq!(flags.ignored(), ["VT_addr", "VT_CLUSTER_PEERS"]);
    assert_eq!(flags.get("search.maxTraces").unwrap().value, "7");
    assert!(load_error(&[], &[("VT_adr", "s1:10491")]).contains("unknown environment variable VT_adr"));
}

#[test]
fn variables_that_victoriatraces_reads_are_not_ignored() {
    let retention = [("retentionPeriod", "30d")];
    assert!(load_error(&["-envflag.enable"], &retention).contains("rename it to VT_retentionPeriod"));
    assert_eq!(run(&[], &retention).0.retention_period, Period::from_days(7));
    let user = [("httpAuth_username", "ann")];
    assert!(load_error(&["-envflag.enable"], &user).contains("httpAuth_username"));
    assert!(load_error(&["-envflag.prefix="], &user).ends_with("configure users with --auth.config"));
    for flag in ["-envflag.enable", "-envflag.prefix="] {
        run(
            &[flag],
            &[("HEALTHCHECK", "1"), ("FS_ROOT", "/"), ("app_healthcheck", "1")],
        );
    }
}

#[test]
fn removed_flags_are_rejected_with_advice() {
    let error = load_error(&["--auth.adminTokenOptional"], &[]);
    assert!(error.contains("remove it, and send admin requests"), "{error}");
    let error = load_error(&[], &[("VT_RETENTION_BINPERIOD", "3d")]);
    assert!(error.ends_with("use --retention.trashPeriod"), "{error}");
}
