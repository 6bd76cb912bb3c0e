//! The one-screen help that `-h` prints. `--help` lists everything.

use super::loader::build_command;
use clap::{Arg, Args, Command};
use std::ffi::OsString;

const SCREEN_LINES: usize = 24;
const SCREEN_COLUMNS: usize = 80;

/// Selects the commands and flags of a binary that most users need. Defaults and placeholders come from the flags'
/// definitions, and a test of each binary checks the rest with [`Self::problems`].
#[derive(Clone, Copy, Debug)]
pub struct ShortHelp {
    pub about: &'static str,
    /// Names of subcommands, each with a summary.
    pub commands: &'static [(&'static str, &'static str)],
    /// Names of flags without dashes, each with a summary.
    pub flags: &'static [(&'static str, &'static str)],
    /// The arguments of one invocation, split into lines. They must need no quotes.
    pub example: &'static [&'static str],
}

impl ShortHelp {
    /// Adds this help to the command of a server whose flags `C` declares. [`load`](super::load) prints it for `-h`.
    pub fn attach_to_server<C: Args>(&self, command: Command) -> Command {
        let text = self.render(&build_command::<C>(command.clone()));
        command.override_help(text)
    }

    /// Adds this help to a command that parses `arguments` itself, if they contain `-h`. clap would otherwise print it
    /// for `--help` too. Subcommands keep their own help.
    pub fn attach_if_requested(&self, command: Command, arguments: &[OsString]) -> Command {
        if !arguments.iter().any(|argument| argument == "-h") {
            return command;
        }
        let text = self.render(&command);
        command.override_help(text)
    }

    /// Describes where this help disagrees with `command`, or does not fit the screen.
    pub fn problems(&self, command: &Command) -> Vec<String> {
        let mut problems = Vec::new();
        for (name, _) in self.commands {
            if command.find_subcommand(*name).is_none() {
                problems.push(format!("unknown command {name}"));
            }
        }
        for (name, _) in self.flags {
            if find_flag(command, name).is_none() {
                problems.push(format!("unknown flag --{name}"));
            }
        }
        let example = format!("{} {}", command.get_name(), self.example.join(" "));
        if let Err(error) = command.clone().try_get_matches_from(example.split(' ')) {
            problems.push(format!("invalid example: {error}"));
        }
        let text = self.render(command);
        if text.lines().count() > SCREEN_LINES {
            problems.push(format!("more than {SCREEN_LINES} lines"));
        }
        for line in text.lines().filter(|line| line.chars().count() > SCREEN_COLUMNS) {
            problems.push(format!("more than {SCREEN_COLUMNS} columns: {line}"));
        }
        problems
    }

    fn render(&self, command: &Command) -> String {
        let binary = command.get_name();
        let (usage, full_help) = if self.commands.is_empty() {
            ("[FLAGS]", "all flags")
        } else {
            ("[FLAGS] COMMAND", "all commands and flags")
        };
        let mut commands = Vec::new();
        for &(name, summary) in self.commands {
            commands.push((name.to_owned(), summary));
        }
        let mut flags = Vec::new();
        for &(name, summary) in self.flags {
            let label = match find_flag(command, name).and_then(default_or_placeholder) {
                Some(value) => format!("--{name}={value}"),
                None => format!("--{name}"),
            };
            flags.push((label, summary));
        }

        let mut sections = vec![format!("{}\nUsage: {binary} {usage}", self.about)];
        sections.extend(table("Common commands:", &commands));
        sections.extend(table("Common flags, with their defaults:", &flags));
        sections.push(format!("Example:\n  {binary} {}", self.example.join(" \\\n    ")));
        sections.push(format!("`{binary} --help` lists {full_help}."));
        sections.join("\n\n")
    }
}

fn find_flag<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|flag| flag.get_long() == Some(name))
}

/// Returns `None` for a flag that takes no value.
fn default_or_placeholder(flag: &Arg) -> Option<String> {
    if !flag.get_action().takes_values() {
        return None;
    }
    let defaults: Vec<_> = flag
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy())
        .collect();
    let default = defaults.join(",");
    if !default.is_empty() {
        return Some(default);
    }
    let placeholder = flag.get_value_names().and_then(|names| names.first());
    Some(format!("<{}>", placeholder.map_or("VALUE", |name| name.as_str())))
}

/// Returns `None` if there are no rows.
fn table(heading: &str, rows: &[(String, &str)]) -> Option<String> {
    let width = rows.iter().map(|(label, _)| label.len()).max()?;
    let mut lines = vec![heading.to_owned()];
    for (label, summary) in rows {
        lines.push(format!("  {label:width$}  {summary}"));
    }
    Some(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ArgAction;

    const HELP: ShortHelp = ShortHelp {
        about: "A sample",
        commands: &[("list", "List spans")],
        flags: &[("limit", "Rows"), ("out", "Output"), ("json", "Print JSON")],
        example: &["--limit=5", "list"],
    };

    fn command() -> Command {
        let limit = Arg::new("limit").long("limit").default_value("20");
        Command::new("sample")
            .subcommand(Command::new("list"))
            .arg(limit.value_parser(clap::value_parser!(u32)))
            .arg(Arg::new("out").long("out").value_name("FILE"))
            .arg(Arg::new("json").long("json").action(ArgAction::SetTrue))
    }

    #[test]
    fn defaults_and_placeholders_come_from_the_definitions() {
        let expected = r"A sample
Usage: sample [FLAGS] COMMAND

Common commands:
  list  List spans

Common flags, with their defaults:
  --limit=20    Rows
  --out=<FILE>  Output
  --json        Print JSON

Example:
  sample --limit=5 \
    list

`sample --help` lists all commands and flags.";
        assert_eq!(HELP.render(&command()), expected);
        assert_eq!(HELP.problems(&command()), Vec::<String>::new());
    }

    #[test]
    fn outdated_names_invalid_examples_and_excess_size_are_reported() {
        let help = ShortHelp {
            about: "A description that is so detailed that it does not fit on one line of a small screen",
            commands: &[("show", "")],
            flags: &[("rows", ""); SCREEN_LINES],
            example: &["--limit=many"],
        };
        let problems = help.problems(&command()).join("\n");
        for expected in [
            "unknown command show",
            "unknown flag --rows",
            "invalid example",
            "24 lines",
            "80 columns",
        ] {
            assert!(problems.contains(expected), "{expected:?} is missing in:\n{problems}");
        }
    }
}
