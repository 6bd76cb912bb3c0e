//! `vtgen --rate SPANS --seconds N --insert URL --select URL`: see [`tests::vtgen`]. Progress goes to stderr and a JSON
//! report to stdout. The exit status shows whether all sampled spans were found.

use clap::{ArgGroup, Parser};
use common_base::config::Period;
use std::path::PathBuf;
use std::process::ExitCode;
use tests::vtgen::{GeneratorOptions, run, write_corpus};

/// Time range of a corpus if `--history` is not given.
const CORPUS_RANGE: Period = Period::from_secs(30 * 60);

/// Sends traces at a given rate, and checks that a sample of them is there
#[derive(Parser)]
#[command(name = "vtgen")]
#[command(group(ArgGroup::new("fixed_size").args(["history", "corpus"]).multiple(true)))]
#[command(mut_arg("spans", |spans| spans.requires("fixed_size")))]
struct Args {
    #[command(flatten)]
    options: GeneratorOptions,
    /// Writes OTLP requests to this file instead of sending them, each behind its length as a little-endian 32-bit number. They
    /// cover 30 minutes, or --history
    #[arg(long, conflicts_with_all = ["rate", "seconds", "protocol"])]
    corpus: Option<PathBuf>,
}

fn main() -> ExitCode {
    let Args { mut options, corpus } = Args::parse();
    if let Some(path) = corpus {
        options.history.get_or_insert(CORPUS_RANGE);
        return match write_corpus(&path, options.requests()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("vtgen: {}: {error}", path.display());
                ExitCode::FAILURE
            }
        };
    }
    let report = run(&options, &mut std::io::stderr());
    println!("{}", serde_json::to_string(&report).expect("numbers are JSON"));
    if report.is_success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
