//! The flags' documentation as a Markdown table, generated from their definitions.

use super::loader::command_of;
use clap::{Arg, Args, Command};
use std::collections::BTreeMap;
use std::fmt::Write;

/// One table for several programs. A flag has one row, or one for each default and meaning where programs differ.
#[derive(Default, Debug)]
pub struct FlagTable {
    programs: usize,
    /// By the flag's name in lower case, so that it stands where a reader looks for it
    rows: BTreeMap<String, Vec<Row>>,
}

#[derive(Debug)]
struct Row {
    name: String,
    programs: Vec<String>,
    default: String,
    meaning: String,
}

impl FlagTable {
    /// Adds the flags of a program.
    #[must_use]
    pub fn with<C: Args>(mut self, command: Command) -> Self {
        let command = command_of::<C>(command);
        self.programs += 1;
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let Some(name) = arg.get_long() else { continue };
            let (program, default, meaning) = (command.get_name().to_owned(), default_of(arg), meaning(arg));
            let rows = self.rows.entry(name.to_lowercase()).or_default();
            match rows
                .iter_mut()
                .find(|row| row.default == default && row.meaning == meaning)
            {
                Some(row) => row.programs.push(program),
                None => rows.push(Row {
                    name: name.to_owned(),
                    programs: vec![program],
                    default,
                    meaning,
                }),
            }
        }
        self
    }

    pub fn markdown(&self) -> String {
        let mut text = "| Flag | Programs | Default | Meaning |\n|---|---|---|---|\n".to_owned();
        for row in self.rows.values().flatten() {
            let programs = match row.programs.len() == self.programs {
                true => "all".to_owned(),
                false => row.programs.join(", "),
            };
            // Writing to a String cannot fail.
            let _ = writeln!(
                text,
                "| `--{}` | {programs} | {} | {} |",
                row.name, row.default, row.meaning
            );
        }
        text
    }
}

/// The names of all flags but those that every program has for its configuration.
pub fn flag_names<C: Args>(command: Command) -> Vec<String> {
    let command = C::augment_args(command);
    let names = command.get_arguments().filter_map(Arg::get_long);
    names.map(str::to_owned).collect()
}

fn default_of(arg: &Arg) -> String {
    let values: Vec<_> = arg
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy())
        .collect();
    match values.join(",") {
        empty if empty.is_empty() => String::new(),
        value => format!("`{value}`"),
    }
}

fn meaning(arg: &Arg) -> String {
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
