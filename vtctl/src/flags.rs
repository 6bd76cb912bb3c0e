//! How flags are written here: as those of the other programs, with one or two dashes, anywhere in the line, and also as
//! environment variables `VT_<flag>` in any case.

use clap::{Arg, Command};
use std::ffi::{OsStr, OsString};

const PREFIX: &str = "VT_";

/// Never by the environment: what it is about must be read each time.
const SAID_EACH_TIME: [&str; 2] = ["yes", "help"];

/// Lets flags be set by the environment, whose variables have these `names`.
pub(crate) fn by_environment(command: Command, names: &[OsString]) -> Command {
    command.mut_args(|arg| match arg.get_long() {
        Some(flag) if !SAID_EACH_TIME.contains(&flag) => {
            let usual = OsString::from(format!("{PREFIX}{flag}"));
            let found = names.iter().find(|name| name.eq_ignore_ascii_case(&usual));
            let name = found.unwrap_or(&usual).clone();
            arg.env(name)
        }
        _ => arg,
    })
}

/// The arguments with two dashes before each flag of `command`.
pub(crate) fn with_two_dashes(command: &Command, arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    arguments
        .map(plain_dashes)
        .map(|argument| match one_dash(command, &argument) {
            true => {
                let mut two = OsString::from("-");
                two.push(argument);
                two
            }
            false => argument,
        })
        .collect()
}

/// The line with the program's name first, then the flags of `command`, then the words, then the flags that single commands have.
/// Former names of commands are replaced.
///
/// clap's own global flags are judged for each subcommand apart: `--username` before a word would miss `--passwordFile` behind it, and
/// a second `--addr` would replace the first.
pub(crate) fn before_words(command: &Command, line: Vec<OsString>) -> Vec<OsString> {
    let mut line = line.into_iter();
    let mut flags: Vec<OsString> = line.next().into_iter().collect();
    let (mut words, mut own, mut help) = (Vec::new(), Vec::new(), None);
    while let Some(argument) = line.next() {
        if argument == "--" {
            words.extend(line.by_ref());
        } else if argument == "--help" || argument == "-h" {
            help = Some(argument);
        } else if !looks_like_flag(&argument) {
            words.push(argument);
        } else if let Some(flag) = of_a_command(command, &argument) {
            let has_value = argument.as_encoded_bytes().contains(&b'=');
            own.push(argument);
            own.extend(
                line.by_ref()
                    .take(usize::from(flag.get_action().takes_values() && !has_value)),
            );
        } else if !takes_value(command, &argument) {
            flags.push(argument);
        } else if let Some(value) = line.next() {
            flags.extend([argument, value]);
        } else {
            // Without the words, of which the first would be taken for the missing value.
            flags.push(argument);
            return flags;
        }
    }
    super::aliases::replace_former_name(&mut words);
    // Behind the commands, which clap does not look for after `--`.
    let plain = words.iter().take_while(|word| !looks_like_flag(word)).count();
    let marked = words.split_off(plain);
    let mark = (!marked.is_empty()).then(|| OsString::from("--"));
    flags
        .into_iter()
        .chain(words)
        .chain(own)
        .chain(help)
        .chain(mark)
        .chain(marked)
        .collect()
}

fn looks_like_flag(argument: &OsStr) -> bool {
    argument.len() > 1 && argument.as_encoded_bytes().starts_with(b"-")
}

/// The flag that the argument names, if it is one of a command below `command`.
fn of_a_command<'c>(command: &'c Command, argument: &OsStr) -> Option<&'c Arg> {
    let flag = argument.to_str()?.strip_prefix("--")?;
    let name = flag.split_once('=').map_or(flag, |(name, _)| name);
    command.get_subcommands().find_map(|below| {
        let own = below.get_arguments().find(|flag| flag.get_long() == Some(name));
        own.or_else(|| of_a_command(below, argument))
    })
}

/// Whether the next argument is the value of this one.
fn takes_value(command: &Command, argument: &OsStr) -> bool {
    let name = argument.to_str().and_then(|text| text.strip_prefix("--"));
    let mut flags = command.get_arguments();
    name.is_some() && flags.any(|flag| flag.get_long() == name && flag.get_action().takes_values())
}

/// Word processors and web pages make one long dash of two.
fn plain_dashes(argument: OsString) -> OsString {
    let rest = argument.to_str().and_then(|text| text.strip_prefix(['–', '—']));
    match rest {
        Some(flag) if !flag.is_empty() => format!("--{flag}").into(),
        _ => argument,
    }
}

fn one_dash(command: &Command, argument: &OsStr) -> bool {
    let flag = argument.to_str().and_then(|text| text.strip_prefix('-'));
    let name = flag.map(|flag| flag.split_once('=').map_or(flag, |(name, _)| name));
    let known = |name| {
        command
            .get_arguments()
            .filter_map(Arg::get_long)
            .any(|long| long == name)
    };
    let is_own = |name| of_a_command(command, OsStr::new(&format!("--{name}"))).is_some();
    name.is_some_and(|name| known(name) || is_own(name) || ["help", "version"].contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Command {
        let flag = |name: &'static str| Arg::new(name).long(name);
        Command::new("x").arg(flag("tlsCAFile")).arg(flag("yes"))
    }

    #[test]
    fn one_dash_is_enough() {
        let given = ["-tlsCAFile=a-b", "--tlsCAFile", "–yes", "-x", "-", "-help"].map(OsString::from);
        let taken = with_two_dashes(&command(), given.into_iter());
        assert_eq!(taken, ["--tlsCAFile=a-b", "--tlsCAFile", "--yes", "-x", "-", "--help"]);
    }

    #[test]
    fn variables_are_known_in_any_case() {
        let named = by_environment(command(), &["VT_TLSCAFILE".into(), "VT_YES".into()]);
        let variable = |flag: &str| {
            let arg = named.get_arguments().find(|arg| arg.get_long() == Some(flag)).unwrap();
            arg.get_env().map(OsStr::to_owned)
        };
        assert_eq!(variable("tlsCAFile"), Some("VT_TLSCAFILE".into()));
        assert_eq!(variable("yes"), None);
        let unset = by_environment(command(), &[]);
        let arg = unset.get_arguments().next().unwrap();
        assert_eq!(arg.get_env(), Some(OsStr::new("VT_tlsCAFile")));
    }
}
