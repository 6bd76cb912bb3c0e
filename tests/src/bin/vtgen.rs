//! `vtgen --rate SPANS --seconds N --insert URL --select URL`: see [`tests::vtgen`]. Progress goes to stderr and a JSON
//! report to stdout. The exit status shows whether all sampled spans were found.

use common_base::config::Period;
use std::process::ExitCode;
use tests::vtgen::{GeneratorArguments, run, write_corpus};

/// Time range of a corpus if `--history` is not given.
const CORPUS_RANGE: Period = Period::from_secs(30 * 60);

fn main() -> ExitCode {
    let GeneratorArguments { mut options, corpus } = GeneratorArguments::parse_or_exit();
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
