//! The names and arities of a binary's flags, extracted from the clap command for use by the configuration layers.

use crate::similar_names::closest_match;
use clap::{Arg, ArgAction, Command};

/// The number of values that a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlagArity {
    /// The value is optional and defaults to `true`.
    Switch,
    One,
    /// May be repeated; values may also be separated by commas.
    List,
}

/// The definition of one flag.
#[derive(Clone, Debug)]
pub(super) struct FlagDefinition {
    pub(super) name: String,
    /// The argument id in clap.
    pub(super) id: String,
    pub(super) arity: FlagArity,
}

/// All flags of a binary.
#[derive(Clone, Debug)]
pub(super) struct FlagDefinitions(Vec<FlagDefinition>);

impl FlagDefinitions {
    /// Extracts the flags of `command`, which must have been passed through [`normalize`].
    pub(super) fn from_command(command: &Command) -> Self {
        let definition = |arg: &Arg| {
            let name = arg.get_long()?.to_owned();
            let arity = match arg.get_action() {
                ArgAction::Append => FlagArity::List,
                _ if arg.get_num_args().is_some_and(|n| n.min_values() == 0) => FlagArity::Switch,
                _ => FlagArity::One,
            };
            Some(FlagDefinition {
                name,
                id: arg.get_id().to_string(),
                arity,
            })
        };
        Self(command.get_arguments().filter_map(definition).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &FlagDefinition> {
        self.0.iter()
    }

    pub(super) fn get(&self, name: &str) -> Option<&FlagDefinition> {
        self.0.iter().find(|definition| definition.name == name)
    }

    /// Returns the flag name most similar to a mistyped one, if any is similar enough.
    pub(super) fn nearest(&self, name: &str) -> Option<String> {
        closest_match(name, self.0.iter().map(|definition| &definition.name)).cloned()
    }
}

/// Makes all boolean flags accept an optional `=value`, all lists accept commas, and all enumerated values
/// case-insensitive.
pub(super) fn normalize(command: Command) -> Command {
    command
        .disable_help_flag(true)
        .disable_version_flag(true)
        .mut_args(|arg| match arg.get_action() {
            ArgAction::SetTrue => into_switch(arg),
            ArgAction::Append => arg.value_delimiter(','),
            _ => arg,
        })
        .mut_args(|arg| {
            if arg.get_possible_values().is_empty() {
                arg
            } else {
                arg.ignore_case(true)
            }
        })
}

fn into_switch(arg: Arg) -> Arg {
    let arg = if arg.get_default_values().is_empty() {
        arg.default_value("false")
    } else {
        arg
    };
    arg.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .value_name("BOOL")
}
