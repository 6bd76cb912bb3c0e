//! Runner for conformance cases in JSON Lines files. It reads the files in a directory, runs each line, and reports the
//! passed, failed and skipped cases. The module of each language interprets the lines.

pub mod logsql;
pub mod traceql;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

/// The result of one conformance case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CaseOutcome {
    Passed,
    /// Describes the actual result.
    Failed(String),
    /// The case was not run, for this reason.
    Skipped(String),
}

impl CaseOutcome {
    /// Passes if both values are equal.
    pub fn equal<T: PartialEq + fmt::Debug>(found: T, expected: T) -> Self {
        if found == expected {
            Self::Passed
        } else {
            Self::Failed(format!("found {found:?}, expected {expected:?}"))
        }
    }

    /// Passes if `passed` is true, and otherwise fails with the given message.
    pub fn check(passed: bool, failure_message: impl FnOnce() -> String) -> Self {
        if passed {
            Self::Passed
        } else {
            Self::Failed(failure_message())
        }
    }
}

/// Runs one line of a file.
pub type CaseRunner = fn(&str) -> CaseOutcome;

/// The outcomes of one file.
pub struct FileReport {
    name: String,
    passed: usize,
    failed: Vec<(usize, String)>,
    skipped: BTreeMap<String, usize>,
}

impl FileReport {
    /// Runs every line of a file. Returns `None` if the file does not exist.
    pub fn from_file(folder: &Path, name: &str, case: CaseRunner) -> Option<Self> {
        let text = std::fs::read_to_string(folder.join(name)).ok()?;
        let mut report = Self {
            name: name.to_owned(),
            passed: 0,
            failed: Vec::new(),
            skipped: BTreeMap::new(),
        };
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
            match case(line) {
                CaseOutcome::Passed => report.passed += 1,
                CaseOutcome::Failed(found) => report.failed.push((number, format!("{found}\n    {line}"))),
                CaseOutcome::Skipped(reason) => *report.skipped.entry(reason).or_default() += 1,
            }
        }
        Some(report)
    }

    /// True if no case failed.
    pub fn is_success(&self) -> bool {
        self.failed.is_empty()
    }
}

impl fmt::Display for FileReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let skipped: usize = self.skipped.values().sum();
        write!(
            f,
            "{}: {} passed, {} failed, {skipped} skipped",
            self.name,
            self.passed,
            self.failed.len()
        )?;
        for (reason, cases) in &self.skipped {
            write!(f, "\n  skipped {cases}: {reason}")?;
        }
        for (line, found) in &self.failed {
            write!(f, "\n  failed line {line}: {found}")?;
        }
        Ok(())
    }
}
