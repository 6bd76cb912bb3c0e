//! Parses the command line like Go's `flag` package: flags have one or two dashes, and either `=value` or a separate
//! value.

use super::ConfigError;
use super::definitions::{FlagArity, FlagDefinitions};
use std::ffi::OsString;

/// The ASCII dash, and the characters that word processors and web pages substitute for one or two dashes.
const DASHES: [char; 4] = ['-', '–', '—', '−'];

/// The action that a command line requests.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CliAction {
    ShortHelp,
    Help,
    Version,
    /// The flags and their values, in command-line order.
    Run(Vec<(String, String)>),
}

/// Parses the arguments that follow the binary's name.
pub(super) fn parse(
    definitions: &FlagDefinitions,
    args: impl IntoIterator<Item = OsString>,
) -> Result<CliAction, ConfigError> {
    let mut args = args.into_iter().map(|arg| {
        arg.into_string()
            .map_err(|arg| ConfigError::NotUtf8(format!("the argument {}", arg.to_string_lossy())))
    });
    let mut flags = Vec::new();
    while let Some(arg) = args.next() {
        let arg = arg?;
        let Some(flag) = arg
            .strip_prefix("--")
            .or_else(|| arg.strip_prefix(DASHES))
            .filter(|flag| !flag.is_empty())
        else {
            return Err(ConfigError::NotAFlag(arg));
        };
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (flag, None),
        };
        let Some(definition) = definitions.get(name) else {
            return match name {
                "h" => Ok(CliAction::ShortHelp),
                "help" => Ok(CliAction::Help),
                "version" | "V" => Ok(CliAction::Version),
                _ => Err(ConfigError::UnknownFlag {
                    name: name.to_owned(),
                    nearest: definitions.nearest(name),
                }),
            };
        };
        let value = match (value, definition.arity) {
            (Some(value), _) => value,
            (None, FlagArity::Switch) => "true".to_owned(),
            (None, _) => args
                .next()
                .ok_or_else(|| ConfigError::MissingValue(name.to_owned()))??,
        };
        flags.push((definition.name.clone(), value));
    }
    Ok(CliAction::Run(flags))
}
