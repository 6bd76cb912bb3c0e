//! The default values of flags, as `--help` shows them. `/flags` would not do, because some of its values depend on
//! the machine's memory.
//!
//! An item is `--flag=DEFAULT`. The default is empty if there is none, so that a flag cannot get one unnoticed.

use super::command_lines::{SERVERS, run};
use super::{InterfaceItems, PublicInterface};
use crate::released_data::RecordedRelease;
use regex::Regex;
use std::path::Path;
use std::sync::LazyLock;
use tests::process::binary_path;

const DEFAULTS: &str = "defaults.txt";

/// The start of the entry for a flag or an optional positional argument.
static ARGUMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?m)^ {2,6}(?:-\w, )?(--[\w.-]+|\[[A-Z_]+\])").unwrap());
static DECLARED_DEFAULT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\[default: (.*?)\](?: |$)").unwrap());
/// Some defaults are applied after parsing, so only the description has them. This matches a number, another flag or a
/// single word, because a sentence may be reworded.
static DESCRIBED_DEFAULT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"Default: ([\w.:-]*\w)(?:[.,] |\.?$| \[)").unwrap());

/// Returns the help of a command line such as `vtctl backup create`.
fn help(binary: &Path, command: &str) -> String {
    let arguments: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
    String::from_utf8(run(binary, &arguments).stdout).expect("UTF-8")
}

fn parse_defaults(help: &str) -> InterfaceItems {
    let names = ARGUMENT.captures_iter(help).map(|found| found[1].to_owned());
    let descriptions = ARGUMENT.split(help).skip(1);
    let mut items = InterfaceItems::new();
    for (name, description) in names.zip(descriptions) {
        // An unindented line starts the next section.
        let lines = description.lines().enumerate();
        let lines = lines.take_while(|(number, line)| *number == 0 || line.is_empty() || line.starts_with(' '));
        let words: Vec<&str> = lines.flat_map(|(_, line)| line.split_whitespace()).collect();
        let description = words.join(" ");
        let declared = DECLARED_DEFAULT.captures(&description);
        let found = declared.or_else(|| DESCRIBED_DEFAULT.captures(&description));
        let default = match found.as_ref().map(|found| &found[1]) {
            None | Some("none" | "\"\"") => "",
            Some(default) => default,
        };
        if name.starts_with("--") || !default.is_empty() {
            items.insert(format!("{name}={default}"));
        }
    }
    items
}

fn parse_subcommands(help: &str) -> Vec<&str> {
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let entries = section.map_while(|line| line.strip_prefix("  ")?.split(' ').next());
    entries.filter(|name| !name.is_empty() && *name != "help").collect()
}

/// Records a command and its subcommands, without the global flags that they inherit.
fn record_command(binary: &Path, command: &str, inherited: &InterfaceItems, defaults: &mut PublicInterface) {
    let help = help(binary, command);
    let items = parse_defaults(&help);
    defaults.add(command, items.difference(inherited).cloned());
    for subcommand in parse_subcommands(&help) {
        record_command(binary, &format!("{command} {subcommand}"), &items, defaults);
    }
}

pub(super) fn record(release: &RecordedRelease) {
    let mut defaults = PublicInterface::default();
    for name in SERVERS.into_iter().chain(["vtctl"]) {
        record_command(&release.bin_dir.join(name), name, &InterfaceItems::new(), &mut defaults);
    }
    defaults.write(&release.folder.join(DEFAULTS));
}

/// True if the help lists the argument of `released` with another default. If it no longer lists it, the argument is
/// hidden or gone, which the tests of command lines distinguish.
fn has_changed(released: &str, current: &InterfaceItems) -> bool {
    let name = released.split('=').next();
    !current.contains(released) && current.iter().any(|item| item.split('=').next() == name)
}

#[test]
fn flags_have_the_released_defaults() {
    let mut changed = PublicInterface::read_required(DEFAULTS);
    changed.0.retain(|command, items| {
        let name = SERVERS.into_iter().find(|server| server == command).unwrap_or("vtctl");
        let current = parse_defaults(&help(&binary_path(name), command));
        items.retain(|item| has_changed(item, &current));
        !items.is_empty()
    });
    changed.assert_nothing_is_missing();
}

#[test]
fn a_default_may_be_reworded_but_not_changed() {
    let help = |default: &str| parse_defaults(&format!("Options:\n      --rate <SIZE>\n          Limit. {default}\n"));
    assert!(!has_changed("--rate=1MiB", &help("[default: 1MiB]")));
    assert!(!has_changed("--rate=1MiB", &help("Default: 1MiB")));
    assert!(!has_changed("--hidden=1MiB", &help("")));
    assert!(has_changed("--rate=1MiB", &help("[default: 2MiB]")));
    assert!(has_changed("--rate=1MiB", &help("")));
    assert!(has_changed("--rate=", &help("Default: auto")));
}
