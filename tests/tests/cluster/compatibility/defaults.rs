//! The default values of flags, as `--help` shows them. `/flags` would not do, because some of its values depend on
//! the machine's memory.
//!
//! An item is `--flag=DEFAULT`. The default is empty if there is none, so that a flag cannot get one unnoticed.

use super::command_lines::{SERVERS, run};
use super::{InterfaceItems, PublicInterface};
use crate::released_data::{RecordedRelease, released_dir, test_releases_since};
use regex::Regex;
use std::path::Path;
use std::sync::LazyLock;
use tests::process::binary_path;

const DEFAULTS: &str = "defaults.txt";
const CHANGED_DEFAULTS: &str = "changed-defaults.txt";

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
    for name in SERVERS {
        record_command(&release.bin_dir.join(name), name, &InterfaceItems::new(), &mut defaults);
    }
    // `bin_dir` has only the servers. Recorders run on the release's commit, so this is the release's `vtctl`.
    record_command(&binary_path("vtctl"), "vtctl", &InterfaceItems::new(), &mut defaults);
    defaults.write(&release.folder.join(DEFAULTS));
}

/// A line of [`CHANGED_DEFAULTS`].
struct IntendedChange<'a> {
    commands: Vec<&'a str>,
    released: &'a str,
    current: &'a str,
}

impl<'a> IntendedChange<'a> {
    fn parse(line: &'a str) -> Self {
        let cells: Vec<&str> = line.splitn(4, '|').map(str::trim).collect();
        match cells[..] {
            [commands, released, current, reason] if !reason.is_empty() => Self {
                commands: commands.split(',').map(str::trim).collect(),
                released,
                current,
            },
            _ => panic!("{CHANGED_DEFAULTS}: expected COMMANDS | RELEASED | CURRENT | REASON: {line}"),
        }
    }

    fn explains(&self, command: &str, released: &str, current: &InterfaceItems) -> bool {
        let is_current = if self.current == "hidden" {
            find_same_flag(current, released).is_none()
        } else {
            current.contains(self.current)
        };
        self.commands.contains(&command) && self.released == released && is_current
    }
}

fn find_same_flag<'a>(items: &'a InterfaceItems, item: &str) -> Option<&'a String> {
    let flag = item.split('=').next();
    items.iter().find(|other| other.split('=').next() == flag)
}

fn flags_have_the_released_defaults(release: &Path) {
    let text = std::fs::read_to_string(released_dir().join(CHANGED_DEFAULTS)).expect("a file");
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let changes: Vec<IntendedChange<'_>> = lines.map(IntendedChange::parse).collect();
    let mut unexplained = Vec::new();
    for (command, released) in PublicInterface::read(&release.join(DEFAULTS)).0 {
        let name = SERVERS.into_iter().find(|server| *server == command).unwrap_or("vtctl");
        let current = parse_defaults(&help(&binary_path(name), &command));
        for item in released.difference(&current) {
            if !changes.iter().any(|change| change.explains(&command, item, &current)) {
                let replacement = find_same_flag(&current, item).map_or("hidden", String::as_str);
                unexplained.push(format!("{command} | {item} | {replacement} |"));
            }
        }
    }
    assert!(
        unexplained.is_empty(),
        "defaults of {} have changed. If that is intended, add these lines with a reason to {CHANGED_DEFAULTS}:\n{}",
        release.display(),
        unexplained.join("\n")
    );
}
test_releases_since!(v0_5_0, flags_have_the_released_defaults);

#[test]
fn a_listed_change_allows_only_its_own_values() {
    let help = |default: &str| parse_defaults(&format!("Options:\n      --rate <SIZE>\n          Limit. {default}\n"));
    let change = IntendedChange::parse("vtsingle, vtstorage | --rate=1MiB | --rate=auto | Faster");
    assert!(change.explains("vtstorage", "--rate=1MiB", &help("[default: auto]")));
    assert!(change.explains("vtsingle", "--rate=1MiB", &help("Default: auto")));
    assert!(!change.explains("vtstorage", "--rate=1MiB", &help("[default: 2MiB]")));
    assert!(!change.explains("vtstorage", "--rate=2MiB", &help("[default: auto]")));
    assert!(!change.explains("vtselect", "--rate=1MiB", &help("[default: auto]")));

    let hidden = IntendedChange::parse("vtstorage | --rate=1MiB | hidden | Replaced");
    assert!(hidden.explains("vtstorage", "--rate=1MiB", &InterfaceItems::new()));
    assert!(!hidden.explains("vtstorage", "--rate=1MiB", &help("")));
}
