//! Merges the configuration layers and passes the result to clap, which parses the values into their types.

use super::command_line::{self, CliAction};
use super::definitions::{FlagArity, FlagDefinition, FlagDefinitions, normalize};
use super::effective::is_secret;
use super::environment::{self, DEFAULT_PREFIX, EnvFlags, EnvSetting};
use super::mistakes::{check_value, respell_number};
use super::redact::{REDACTED, redact_secrets};
use super::{ConfigError, EffectiveFlag, EffectiveFlags, FlagSource, PeriodError, file};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, Command};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// The flag that the image and the systemd units set through its variable. There, the variable stands for a default: the
/// file overrides it, and `--envflag.*` do not hide it, which would cut off all senders.
const PACKAGED_FLAG: &str = "listenOnAllInterfaces";

/// The result of loading the configuration.
#[derive(Debug)]
pub enum LoadOutcome<C> {
    /// Run with these values.
    Run(C, EffectiveFlags),
    /// `-h`, `--help` or `--version` was requested: print this to standard output and exit with status 0.
    Print(String),
}

/// The loader's own flags.
#[derive(Args, Debug)]
#[command(next_help_heading = "Configuration")]
struct LoaderConfig {
    /// TOML configuration file whose keys are flag names. Environment variables and flags override it
    #[arg(long = "config", value_name = "PATH")]
    config: Option<PathBuf>,
    /// Also read flags from environment variables. Can be set only on the command line
    #[arg(long = "envflag.enable", default_value = "true")]
    envflag_enable: bool,
    /// Prefix of the environment variables that set flags. Can be set only on the command line
    #[arg(long = "envflag.prefix", default_value = DEFAULT_PREFIX, value_name = "PREFIX")]
    envflag_prefix: String,
}

/// The values of one flag and their source.
struct RawFlagValue {
    values: Vec<String>,
    source: FlagSource,
}

impl From<EnvSetting> for RawFlagValue {
    fn from(setting: EnvSetting) -> Self {
        Self {
            values: vec![setting.value],
            source: FlagSource::Environment(setting.variable),
        }
    }
}

type RawFlagValues = BTreeMap<String, RawFlagValue>;

/// Loads the flags that `C` declares from, in increasing precedence, the defaults, the TOML file named by `--config`,
/// `env` and `args`. The first item of `args` is the binary's name. Reads no other file.
///
/// # Errors
/// Fails on an unknown flag, key or variable, an invalid value, or an unreadable file.
pub fn load<C: Args>(
    command: Command,
    args: impl IntoIterator<Item = OsString>,
    env: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<LoadOutcome<C>, ConfigError> {
    let mut command = build_command::<C>(command);
    let definitions = FlagDefinitions::from_command(&command);
    let cli_flags = match command_line::parse(&definitions, args.into_iter().skip(1))? {
        CliAction::ShortHelp => return Ok(LoadOutcome::Print(command.render_help().to_string())),
        CliAction::Help => return Ok(LoadOutcome::Print(help(command, &definitions))),
        CliAction::Version => return Ok(LoadOutcome::Print(command.render_version())),
        CliAction::Run(cli_flags) => cli_flags,
    };
    let mut settings = RawFlagValues::new();
    let packaged_variable = environment::variable_name(DEFAULT_PREFIX, PACKAGED_FLAG);
    let (packaged, env): (Vec<_>, Vec<_>) = env.into_iter().partition(|(name, _)| *name == *packaged_variable);
    let environment = read_environment(&definitions, &cli_flags, env)?;
    for (name, env_setting) in environment.flags {
        settings.insert(name, env_setting.into());
    }
    add_command_line(&mut settings, &definitions, cli_flags);
    // This comes before the file is read, because the mistake may be in its path.
    check_values(&command, &settings)?;
    if let Some(path) = settings.get("config").and_then(|setting| setting.values.last()) {
        let mut from_file = read_file(&definitions, Path::new(path))?;
        from_file.retain(|name, _| !settings.contains_key(name));
        check_values(&command, &from_file)?;
        settings.extend(from_file);
    }
    for (name, env_setting) in environment::read(&definitions, DEFAULT_PREFIX, &packaged)?.flags {
        settings.entry(name).or_insert(env_setting.into());
    }
    let matches = parse_values(command, &settings)?;
    let config = C::from_arg_matches(&matches).map_err(|error| ConfigError::Rejected(first_line(&error)))?;
    let flags = effective_flags(&definitions, &matches, &settings);
    Ok(LoadOutcome::Run(config, flags.with_ignored(environment.ignored)))
}

/// Calls [`load`] with the arguments and environment of the process. For help, the version or an error, prints the
/// message and exits (with status 2 for an error).
#[allow(clippy::print_stderr)]
pub fn load_or_exit<C: Args>(command: Command) -> (C, EffectiveFlags) {
    let name = command.get_name().to_owned();
    match load(command, std::env::args_os(), std::env::vars_os()) {
        Ok(LoadOutcome::Run(config, flags)) => (config, flags),
        Ok(LoadOutcome::Print(text)) => {
            // The reader may have closed the pipe early, as `head` does.
            let _ = writeln!(std::io::stdout(), "{}", text.trim_end());
            std::process::exit(0)
        }
        Err(error) => {
            eprintln!("{name}: {error}");
            std::process::exit(2)
        }
    }
}

/// Returns `command` with the flags of `C` and the loader's own, as used by the layers and the documentation.
pub fn build_command<C: Args>(command: Command) -> Command {
    // clap would otherwise use the doc comments of the structs as the binary's description.
    let about = command.get_about().cloned().unwrap_or_default();
    let command = LoaderConfig::augment_args(C::augment_args(command));
    normalize(command.about(about).long_about(None))
}

fn read_environment(
    definitions: &FlagDefinitions,
    cli_flags: &[(String, String)],
    env: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<EnvFlags, ConfigError> {
    let env: Vec<_> = env.into_iter().collect();
    let prefix = last_value(cli_flags, "envflag.prefix");
    match last_value(cli_flags, "envflag.enable") {
        Some("false") => return Ok(EnvFlags::default()),
        Some(_) if prefix.is_none() => environment::reject_unprefixed(definitions, &env)?,
        _ => {}
    }
    let found = environment::read(definitions, prefix.unwrap_or(DEFAULT_PREFIX), &env)?;
    match found.flags.iter().find(|(name, _)| name.starts_with("envflag.")) {
        Some((name, env_setting)) => Err(ConfigError::BadValue {
            name: name.clone(),
            value: env_setting.value.clone(),
            origin: FlagSource::Environment(env_setting.variable.clone()),
            reason: "it can be set only on the command line".to_owned(),
        }),
        None => Ok(found),
    }
}

fn read_file(definitions: &FlagDefinitions, path: &Path) -> Result<RawFlagValues, ConfigError> {
    let file_error = |reason: String| ConfigError::File {
        path: path.to_owned(),
        reason,
    };
    let text = common_model::text::read(path).map_err(|error| file_error(error.to_string()))?;
    let mut settings = RawFlagValues::new();
    for (name, values) in file::read(definitions, path, &text)? {
        if name == "config" || name.starts_with("envflag.") {
            return Err(file_error(format!("{name:?} cannot be set in the file")));
        }
        settings.insert(
            name,
            RawFlagValue {
                values,
                source: FlagSource::File(path.to_owned()),
            },
        );
    }
    Ok(settings)
}

/// Command-line flags replace the values from lower layers. A repeated list flag accumulates its values; for other
/// flags, the last value wins.
fn add_command_line(settings: &mut RawFlagValues, definitions: &FlagDefinitions, cli_flags: Vec<(String, String)>) {
    let mut cli_values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in cli_flags {
        let is_list = definitions
            .get(&name)
            .is_some_and(|definition| definition.arity == FlagArity::List);
        let values = cli_values.entry(name).or_default();
        if !is_list {
            values.clear();
        }
        values.push(value);
    }
    settings.extend(cli_values.into_iter().map(|(name, values)| {
        (
            name,
            RawFlagValue {
                values,
                source: FlagSource::CommandLine,
            },
        )
    }));
}

fn last_value<'a>(cli_flags: &'a [(String, String)], name: &str) -> Option<&'a str> {
    cli_flags
        .iter()
        .rev()
        .find(|(flag, _)| flag == name)
        .map(|(_, value)| value.as_str())
}

fn check_values(command: &Command, settings: &RawFlagValues) -> Result<(), ConfigError> {
    for arg in command.get_arguments() {
        let Some((name, setting)) = arg.get_long().and_then(|name| settings.get_key_value(name)) else {
            continue;
        };
        for value in &setting.values {
            check_value(arg, value).map_err(|mistake| ConfigError::BadValue {
                name: name.clone(),
                value: if is_secret(name) {
                    REDACTED.to_owned()
                } else {
                    redact_secrets(value)
                },
                origin: setting.source.clone(),
                reason: mistake.to_string(),
            })?;
        }
    }
    Ok(())
}

fn parse_values(command: Command, settings: &RawFlagValues) -> Result<ArgMatches, ConfigError> {
    let flags = settings
        .iter()
        .flat_map(|(name, setting)| setting.values.iter().map(move |value| format!("--{name}={value}")));
    let binary = command.get_name().to_owned();
    let args: Vec<String> = std::iter::once(binary).chain(flags).collect();
    command
        .try_get_matches_from(args)
        .map_err(|error| convert_error(&error, settings))
}

/// Converts a clap error into one that names the flag, its value and the layer that set it.
fn convert_error(error: &clap::Error, settings: &RawFlagValues) -> ConfigError {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let (Some(arg), Some(value)) = (context(ContextKind::InvalidArg), context(ContextKind::InvalidValue)) else {
        return ConfigError::Rejected(redact_secrets(&first_line(error)));
    };
    // clap writes the flag as `--name <VALUE_NAME>` or `--name[=<BOOL>]`.
    let name = arg
        .trim_start_matches('-')
        .split([' ', '[', '='])
        .next()
        .unwrap_or_default()
        .to_owned();
    let origin = settings
        .get(&name)
        .map_or(FlagSource::Default, |setting| setting.source.clone());
    let (value, reason) = if is_secret(&name) {
        (
            REDACTED.to_owned(),
            "it does not have the format that the flag expects".to_owned(),
        )
    } else {
        let advice = spelling_advice(error, &name, value);
        (redact_secrets(value), redact_secrets(&(error_reason(error) + &advice)))
    };
    ConfigError::BadValue {
        value,
        origin,
        reason,
        name,
    }
}

fn error_reason(error: &clap::Error) -> String {
    if let Some(source) = std::error::Error::source(error) {
        return match source.to_string() {
            text if text.starts_with("invalid digit") => "expected a whole number, written with digits only".to_owned(),
            text if text.starts_with("invalid float") => {
                "expected a number without a unit, with a point before any decimals".to_owned()
            }
            text => text,
        };
    }
    match error.get(ContextKind::ValidValue) {
        Some(ContextValue::Strings(values)) if !values.is_empty() => format!("expected one of {}", values.join(", ")),
        _ => first_line(error),
    }
}

/// Returns advice for a value that its flag's parser has rejected, or an empty string.
fn spelling_advice(error: &clap::Error, name: &str, value: &str) -> String {
    if value != value.trim() {
        return "; remove the whitespace around the value".to_owned();
    }
    // A number without a unit is no duration, or one that the operator may not expect.
    if std::error::Error::source(error).is_some_and(|source| source.is::<PeriodError>()) {
        return String::new();
    }
    respell_number(name, value).map_or_else(String::new, |number| format!("; write {number}"))
}

fn first_line(error: &clap::Error) -> String {
    let text = error.to_string();
    text.lines()
        .next()
        .unwrap_or_default()
        .trim_start_matches("error: ")
        .to_owned()
}

fn effective_flags(definitions: &FlagDefinitions, matches: &ArgMatches, settings: &RawFlagValues) -> EffectiveFlags {
    let flag = |definition: &FlagDefinition| {
        let raw = matches.get_raw(&definition.id).into_iter().flatten();
        let values: Vec<_> = raw.map(|value| value.to_string_lossy()).collect();
        EffectiveFlag {
            name: definition.name.clone(),
            value: values.join(","),
            source: settings
                .get(&definition.name)
                .map_or(FlagSource::Default, |setting| setting.source.clone()),
        }
    };
    EffectiveFlags::new(definitions.iter().map(flag).collect())
}

fn help(command: Command, definitions: &FlagDefinitions) -> String {
    let rule = format!(
        "Flags take one or two dashes, as in --flag=value or --flag value. Each flag can also be set by an \
         environment variable ({DEFAULT_PREFIX} followed by the flag name with dots replaced by underscores, \
         case-insensitive), or under its name in the TOML file given by --config. Precedence, highest first: command \
         line, environment, file, defaults."
    );
    let command = command.mut_args(|arg| extend_flag_help(arg, definitions));
    // The override is the short help.
    command.override_help(None).after_help(rule).render_help().to_string()
}

/// Adds the flag's environment variable to its help, and uses VALUE as the placeholder where clap derived one from the
/// field name.
fn extend_flag_help(arg: Arg, definitions: &FlagDefinitions) -> Arg {
    let field = arg.get_id().as_str().to_uppercase();
    let has_custom_name = arg
        .get_value_names()
        .is_none_or(|names| names.iter().any(|name| name.as_str() != field));
    let arg = if has_custom_name { arg } else { arg.value_name("VALUE") };
    let definition = arg.get_long().and_then(|name| definitions.get(name));
    let variable = definition.map(|definition| environment::variable_name(DEFAULT_PREFIX, &definition.name));
    match (arg.get_long_help().or(arg.get_help()).cloned(), variable) {
        (Some(text), Some(variable)) => arg.help(format!("{text} [env: {variable}]")),
        _ => arg,
    }
}
