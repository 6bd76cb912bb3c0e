//! Runs conformance cases. `conformance LANGUAGE DIR` reads the language's files in `DIR` and prints the passed, failed
//! and skipped cases of each file. It exits with an error if a case failed or there was nothing to run.

use std::path::Path;
use std::process::ExitCode;

use tests::conformance::{FileReport, logsql, traceql};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let reports = match arguments.as_slice() {
        [language, folder] if language == "logsql" => logsql::run(Path::new(folder)),
        [language, folder] if language == "traceql" => traceql::run(Path::new(folder)),
        _ => {
            eprintln!("usage: conformance logsql|traceql DIR");
            return ExitCode::from(2);
        }
    };
    for report in &reports {
        println!("{report}");
    }
    if reports.is_empty() {
        eprintln!("no conformance data in the folder");
    }
    if !reports.is_empty() && reports.iter().all(FileReport::is_success) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
