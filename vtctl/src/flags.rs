//! Flag syntax, the same as in the other binaries: one or two dashes, anywhere on the command line, or as
//! case-insensitive environment variables `VTCTL_<flag>` or `VT_<flag>`.

use clap::builder::ValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command};
use common_base::config::{check_value, redact_secrets};
use std::any::TypeId;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

/// In order of precedence. The servers also read `VT_`, and give flags such as `--tlsCertFile` another meaning, so a
/// container with a server needs the first.
const ENV_PREFIXES: [&str; 2] = ["VTCTL_", "VT_"];

/// Flags that cannot be set in the environment, because the user must decide on them for each command.
const COMMAND_LINE_ONLY: [&str; 2] = ["yes", "help"];

/// Pairs of a flag and the flag on the command line that disables its variable: they select different credentials.
const OVERRIDDEN_BY: [(&str, &str); 3] = [
    ("bearerTokenFile", "username"),
    ("username", "bearerTokenFile"),
    ("passwordFile", "bearerTokenFile"),
];

/// Binds flags to those of the environment's `variables` (names and values) that apply to this command `line`.
pub(crate) fn bind_environment(command: Command, variables: &[(OsString, OsString)], line: &[OsString]) -> Command {
    let is_overridden = |flag: &str| {
        let mut pairs = OVERRIDDEN_BY.iter();
        pairs.any(|(overridden, by)| *overridden == flag && has_flag(line, by))
    };
    command.mut_args(|arg| {
        let flag = arg.get_long();
        let flag = flag.filter(|flag| !COMMAND_LINE_ONLY.contains(flag) && !is_overridden(flag));
        match flag.and_then(|flag| find_variable(variables, flag)) {
            Some(name) => arg.env(name.to_owned()),
            None => arg,
        }
    })
}

/// Returns the name of the variable that sets `flag`. An empty variable leaves the flag unset.
fn find_variable<'v>(variables: &'v [(OsString, OsString)], flag: &str) -> Option<&'v OsStr> {
    let (name, value) = ENV_PREFIXES.iter().find_map(|prefix| {
        let wanted = format!("{prefix}{flag}").replace('.', "_");
        let is_wanted = |name: &OsString| name.to_string_lossy().replace('.', "_").eq_ignore_ascii_case(&wanted);
        variables.iter().find(|(name, _)| is_wanted(name))
    })?;
    (!value.is_empty()).then_some(name.as_os_str())
}

fn has_flag(line: &[OsString], flag: &str) -> bool {
    let mut flags = line.iter().filter_map(|argument| argument.to_str()?.strip_prefix("--"));
    flags.any(|given| given.split('=').next() == Some(flag))
}

/// Applies the servers' check of values to the shared flags, and to the paths and URLs of the command. Its other arguments
/// are data, such as a query or a value to erase, and may contain anything.
///
/// # Errors
/// Fails on the first value with a mistake. All other errors are left to the real parse.
pub(crate) fn check_values(command: &Command, line: &[OsString]) -> Result<(), clap::Error> {
    let Ok(matches) = without_parsers(command.clone()).try_get_matches_from(line) else {
        return Ok(());
    };
    check_arguments(command.get_arguments(), &matches)?;
    let mut command = command;
    let mut matches = &matches;
    while let Some((name, inner_matches)) = matches.subcommand()
        && let Some(inner) = command.find_subcommand(name)
    {
        check_arguments(inner.get_arguments().filter(|arg| is_location(arg)), inner_matches)?;
        command = inner;
        matches = inner_matches;
    }
    Ok(())
}

/// Makes all arguments accept any value, and keeps lists in one piece.
fn without_parsers(command: Command) -> Command {
    let accept_anything = |arg: Arg| {
        if arg.get_action().takes_values() {
            arg.value_parser(ValueParser::os_string()).value_delimiter(None)
        } else {
            arg
        }
    };
    command.mut_args(accept_anything).mut_subcommands(without_parsers)
}

fn is_location(arg: &Arg) -> bool {
    let is_url = arg.get_value_names().is_some_and(|names| names == ["URL"]);
    is_url || arg.get_value_parser().type_id() == TypeId::of::<PathBuf>()
}

fn check_arguments<'c>(args: impl Iterator<Item = &'c Arg>, matches: &ArgMatches) -> Result<(), clap::Error> {
    for arg in args {
        let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
        for value in values.filter_map(OsStr::to_str) {
            check_value(arg, value).map_err(|mistake| {
                let flag = arg.get_long().map(|name| format!(" for --{name}")).unwrap_or_default();
                let message = format!("invalid value {:?}{flag}: {mistake}\n", redact_secrets(value));
                clap::Error::raw(ErrorKind::ValueValidation, message)
            })?;
        }
    }
    Ok(())
}

/// Rewrites the arguments so that each flag of `command` starts with two dashes.
pub(crate) fn normalize_dashes(command: &Command, arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    arguments
        .map(replace_typographic_dash)
        .map(|argument| {
            if is_single_dash_flag(command, &argument) {
                let mut prefixed = OsString::from("-");
                prefixed.push(argument);
                prefixed
            } else {
                argument
            }
        })
        .collect()
}

/// Reorders a command line: the binary's name, the flags of `command`, the positional words, and then the flags of
/// subcommands.
///
/// clap's global flags cannot be used, because they are validated for each subcommand separately: `--username` before a
/// subcommand would miss `--passwordFile` after it, and a second `--addr` would replace the first.
pub(crate) fn reorder_arguments(command: &Command, line: Vec<OsString>) -> Vec<OsString> {
    let mut line = line.into_iter();
    let mut flags: Vec<OsString> = line.next().into_iter().collect();
    let mut words = Vec::new();
    let mut subcommand_flags = Vec::new();
    let mut help = None;
    while let Some(argument) = line.next() {
        if argument == "--" {
            words.extend(line.by_ref());
        } else if argument == "--help" || argument == "-h" {
            help = Some(argument);
        } else if !looks_like_flag(&argument) {
            words.push(argument);
        } else if let Some(flag) = find_subcommand_flag(command, &argument) {
            let has_value = argument.as_encoded_bytes().contains(&b'=');
            subcommand_flags.push(argument);
            subcommand_flags.extend(
                line.by_ref()
                    .take(usize::from(flag.get_action().takes_values() && !has_value)),
            );
        } else if !takes_value(command, &argument) {
            flags.push(argument);
        } else if let Some(value) = line.next() {
            flags.extend([argument, value]);
        } else {
            // Omit the positional words, or clap would take the first one for the missing value.
            flags.push(argument);
            return flags;
        }
    }
    // `--` goes after the subcommands, because clap does not look for subcommands after it.
    let plain = words.iter().take_while(|word| !looks_like_flag(word)).count();
    let escaped_words = words.split_off(plain);
    let separator = (!escaped_words.is_empty()).then(|| OsString::from("--"));
    flags
        .into_iter()
        .chain(words)
        .chain(subcommand_flags)
        .chain(help)
        .chain(separator)
        .chain(escaped_words)
        .collect()
}

fn looks_like_flag(argument: &OsStr) -> bool {
    argument.len() > 1 && argument.as_encoded_bytes().starts_with(b"-")
}

/// Returns the flag that the argument names, if it belongs to a subcommand of `command` at any depth.
fn find_subcommand_flag<'c>(command: &'c Command, argument: &OsStr) -> Option<&'c Arg> {
    let flag = argument.to_str()?.strip_prefix("--")?;
    let name = flag.split_once('=').map_or(flag, |(name, _)| name);
    command.get_subcommands().find_map(|subcommand| {
        let direct = subcommand.get_arguments().find(|flag| flag.get_long() == Some(name));
        direct.or_else(|| find_subcommand_flag(subcommand, argument))
    })
}

/// True if the argument is a flag whose value is the next argument.
fn takes_value(command: &Command, argument: &OsStr) -> bool {
    let name = argument.to_str().and_then(|text| text.strip_prefix("--"));
    let mut flags = command.get_arguments();
    name.is_some() && flags.any(|flag| flag.get_long() == name && flag.get_action().takes_values())
}

/// Restores `--` where a word processor or web page has turned it into an en or em dash.
fn replace_typographic_dash(argument: OsString) -> OsString {
    let rest = argument.to_str().and_then(|text| text.strip_prefix(['–', '—']));
    match rest {
        Some(flag) if !flag.is_empty() => format!("--{flag}").into(),
        _ => argument,
    }
}

fn is_single_dash_flag(command: &Command, argument: &OsStr) -> bool {
    let flag = argument.to_str().and_then(|text| text.strip_prefix('-'));
    let name = flag.map(|flag| flag.split_once('=').map_or(flag, |(name, _)| name));
    let known = |name| {
        command
            .get_arguments()
            .filter_map(Arg::get_long)
            .any(|long| long == name)
    };
    let is_subcommand_flag = |name| find_subcommand_flag(command, OsStr::new(&format!("--{name}"))).is_some();
    name.is_some_and(|name| known(name) || is_subcommand_flag(name) || ["help", "version"].contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CliArguments;
    use crate::commands::tests::parse_line;
    use clap::CommandFactory as _;

    fn command() -> Command {
        let flag = |name: &'static str| Arg::new(name).long(name);
        Command::new("x").arg(flag("tlsCAFile")).arg(flag("yes"))
    }

    #[test]
    fn one_dash_is_enough() {
        let given = ["-tlsCAFile=a-b", "--tlsCAFile", "–yes", "-x", "-", "-help"].map(OsString::from);
        let normalized = normalize_dashes(&command(), given.into_iter());
        assert_eq!(
            normalized,
            ["--tlsCAFile=a-b", "--tlsCAFile", "--yes", "-x", "-", "--help"]
        );
    }

    #[test]
    fn settings_are_checked_for_mistakes_and_data_is_not() {
        for (line, expected) in [
            ("status --addr=\"a:1,b:1\"", "write a:1,b:1"),
            ("status --bearerTokenFile=$HOME/token", "unexpanded variable"),
            ("export 2026-12-20 --out=~/spans", "~ is not expanded"),
            ("import 'spans.json'", "write spans.json"),
            ("import --start=1h --jaeger='http://j:1'", "write http://j:1"),
            ("prepare-stop --wait=5M", "write 5m for minutes"),
        ] {
            let error = parse_line(line).unwrap_err();
            assert!(error.to_string().contains(expected), "{line}: {error}");
            assert_eq!(error.exit_code(), 2, "{line}");
        }
        for line in [
            "erase traces --logsql \"$(x)\" --reason 'why'",
            "verdict ~orders",
            "import -",
            "backup create --keep-within 6M",
        ] {
            parse_line(line).unwrap();
        }
    }

    /// Returns the variables that are bound to flags. `variables` are given as `NAME=VALUE`.
    fn bound(variables: &[&str], line: &[&str]) -> Vec<String> {
        let pairs = variables.iter().map(|variable| variable.split_once('=').unwrap());
        let variables: Vec<_> = pairs.map(|(name, value)| (name.into(), value.into())).collect();
        let line: Vec<OsString> = line.iter().map(OsString::from).collect();
        let command = bind_environment(CliArguments::command(), &variables, &line);
        let names = command.get_arguments().filter_map(Arg::get_env);
        names.map(|name| name.to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn variables_are_case_insensitive_and_have_underscores_for_dots() {
        for name in [
            "VT_TLSCAFILE",
            "vtctl_tlsCAFile",
            "VTCTL_CLUSTER_SECRETFILE",
            "VT_cluster_secretFile",
            "VT_cluster.secretFile",
        ] {
            assert_eq!(bound(&[&format!("{name}=f")], &[]), [name]);
        }
        assert!(bound(&["VT_YES=true", "VTCTL_YES=true"], &[]).is_empty());
    }

    #[test]
    fn vtctl_variables_override_those_of_the_servers() {
        assert_eq!(bound(&["VT_tls=true", "VTCTL_TLS=false"], &[]), ["VTCTL_TLS"]);
        assert!(bound(&["VT_tlsCertFile=server.crt", "VTCTL_TLSCERTFILE="], &[]).is_empty());
    }

    #[test]
    fn credentials_on_the_command_line_override_those_of_another_kind() {
        let password = ["VTCTL_USERNAME=ann", "VTCTL_PASSWORDFILE=f"];
        assert!(bound(&password, &["--bearerTokenFile", "f"]).is_empty());
        assert_eq!(bound(&password, &["--username=bob"]).len(), 2);
        assert!(bound(&["VTCTL_BEARERTOKENFILE=f"], &["--username=bob"]).is_empty());
    }
}
