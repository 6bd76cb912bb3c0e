//! Generates the flag reference as a Markdown table from the flag definitions.

use super::loader::build_command;
use clap::{Arg, Args, Command};
use std::collections::BTreeMap;
use std::fmt::Write;

/// A flag table for several binaries. A flag has one row, or one row per default and description if the binaries
/// differ.
#[derive(Default, Debug)]
pub struct FlagTable {
    binary_count: usize,
    /// Keyed by the lowercase flag name, so that rows are sorted case-insensitively.
    rows: BTreeMap<String, Vec<FlagTableRow>>,
}

#[derive(Debug)]
struct FlagTableRow {
    name: String,
    is_tuning: bool,
    binaries: Vec<String>,
    default: String,
    description: String,
}

impl FlagTable {
    /// Adds the flags of a binary.
    #[must_use]
    pub fn with<C: Args>(mut self, command: Command) -> Self {
        let command = build_command::<C>(command);
        self.binary_count += 1;
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let Some(name) = arg.get_long() else { continue };
            let binary = command.get_name().to_owned();
            let default = format_default(arg);
            let description = format_description(arg);
            let rows = self.rows.entry(name.to_lowercase()).or_default();
            match rows
                .iter_mut()
                .find(|row| row.default == default && row.description == description)
            {
                Some(row) => row.binaries.push(binary),
                None => rows.push(FlagTableRow {
                    name: name.to_owned(),
                    is_tuning: arg.get_help_heading() == Some("Tuning"),
                    binaries: vec![binary],
                    default,
                    description,
                }),
            }
        }
        self
    }

    /// Returns the table of the flags, followed by a section with those that have the help heading "Tuning".
    pub fn markdown(&self) -> String {
        format!(
            "{}\n## Flags for tuning\n\nChange these only if a measurement shows the need.\n\n{}",
            self.table(false),
            self.table(true)
        )
    }

    fn table(&self, is_tuning: bool) -> String {
        let mut text = "| Flag | Programs | Default | Meaning |\n|---|---|---|---|\n".to_owned();
        for row in self.rows.values().flatten().filter(|row| row.is_tuning == is_tuning) {
            let binaries = if row.binaries.len() == self.binary_count {
                "all".to_owned()
            } else {
                row.binaries.join(", ")
            };
            // Writing to a String cannot fail.
            let _ = writeln!(
                text,
                "| `--{}` | {binaries} | {} | {} |",
                row.name, row.default, row.description
            );
        }
        text
    }
}

/// Returns the names of all flags except the loader's own, which every binary has.
pub fn flag_names<C: Args>(command: Command) -> Vec<String> {
    let command = C::augment_args(command);
    let names = command.get_arguments().filter_map(Arg::get_long);
    names.map(str::to_owned).collect()
}

fn format_default(arg: &Arg) -> String {
    let values: Vec<_> = arg
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy())
        .collect();
    match values.join(",") {
        empty if empty.is_empty() => String::new(),
        value => format!("`{}`", value.replace('|', "\\|")),
    }
}

fn format_description(arg: &Arg) -> String {
    let help = arg
        .get_long_help()
        .or(arg.get_help())
        .map(ToString::to_string)
        .unwrap_or_default();
    let mut text = help
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|");
    let values: Vec<_> = arg
        .get_possible_values()
        .iter()
        .map(|value| format!("`{}`", value.get_name()))
        .collect();
    if !values.is_empty() && values != ["`true`", "`false`"] {
        let _ = write!(text, ". One of {}", values.join(", "));
    }
    text
}
