//! The command line of `vtgen`.

use super::GeneratorOptions;
use clap::{ArgGroup, CommandFactory as _, FromArgMatches as _, Parser};
use common_base::config::ShortHelp;
use std::ffi::OsString;
use std::path::PathBuf;

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "Sends generated traces to vt, and reads a sample of them back",
    commands: &[],
    flags: &[
        ("insert", "URL of a vtsingle or an insert node"),
        ("select", "URL of a vtsingle or a select node"),
        ("rate", "Spans per second; 0: no limit"),
        ("seconds", "Duration of the run"),
        ("connections", "Number of connections that send"),
        ("history", "Backfill this period instead, such as 7d"),
        ("spans", "Number of spans for --history"),
    ],
    example: &["--rate=5000 --seconds=30"],
};

/// Sends traces at a given rate, and checks that a sample of them is there
#[derive(Parser)]
#[command(name = "vtgen")]
#[command(group(ArgGroup::new("fixed_size").args(["history", "corpus"]).multiple(true)))]
#[command(mut_arg("spans", |spans| spans.requires("fixed_size")))]
pub struct GeneratorArguments {
    #[command(flatten)]
    pub options: GeneratorOptions,
    /// Writes OTLP requests to this file instead of sending them, each behind its length as a little-endian 32-bit number. They
    /// cover 30 minutes, or --history
    #[arg(long, conflicts_with_all = ["rate", "seconds", "protocol"])]
    pub corpus: Option<PathBuf>,
}

impl GeneratorArguments {
    /// Parses the arguments of the process. For help or an error, prints the message and exits.
    pub fn parse_or_exit() -> Self {
        // clap would read `-help` as `-h` followed by other short flags.
        let line: Vec<OsString> = std::env::args_os()
            .map(|word| {
                if word == "-help" {
                    OsString::from("--help")
                } else {
                    word
                }
            })
            .collect();
        let command = SHORT_HELP.attach_if_requested(Self::command(), &line);
        Self::from_arg_matches(&command.get_matches_from(line)).unwrap_or_else(|error| error.exit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&GeneratorArguments::command());
        assert!(problems.is_empty(), "{problems:#?}");
    }
}
