//! Loads Jaeger's data set and shifts its timestamps to the recent past.

use common_plan::query::scalar::{format_rfc3339, parse_rfc3339};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

const MICROS_PER_DAY: u64 = 86_400_000_000;
/// The later of the two days in the fixtures (2017-01-26). It is shifted to yesterday.
const LATER_DAY: u64 = 17_192;

/// The location of the data set, and the shift that makes it recent.
pub struct ConformanceData {
    folder: PathBuf,
    shift_days: u64,
}

impl ConformanceData {
    /// Returns `None`, and reports the test as skipped, unless `CONFORMANCE_DIR` is set.
    pub fn find() -> Option<Self> {
        let Some(root) = std::env::var_os("CONFORMANCE_DIR").filter(|root| !root.is_empty()) else {
            common_testing::skip::skip_test("needs conformance cases in CONFORMANCE_DIR");
            return None;
        };
        // Tests run in their crate's folder, but users give paths relative to the repository.
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(root)
            .join("jaeger");
        assert!(folder.is_dir(), "CONFORMANCE_DIR: {} is not a folder", folder.display());
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a clock after 1970");
        Some(Self {
            folder,
            shift_days: now.as_secs() / 86_400 - 1 - LATER_DAY,
        })
    }

    pub fn json(&self, name: &str) -> Value {
        let path = self.folder.join(name);
        let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
    }

    /// Returns a trace as OTLP/JSON, with shifted timestamps.
    pub fn trace(&self, name: &str) -> Value {
        let mut trace = self.json(&format!("traces/{name}.json"));
        self.shift(&mut trace);
        trace
    }

    /// Returns the names of all traces.
    pub fn trace_names(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.folder.join("traces")).expect("traces");
        let name = |path: PathBuf| path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let mut names: Vec<_> = files.filter_map(|file| name(file.expect("a file").path())).collect();
        names.sort();
        names
    }

    /// Shifts a timestamp given as a decimal string of microseconds.
    pub fn shift_micros(&self, unshifted: &str) -> String {
        let micros: u64 = unshifted.parse().expect("microseconds");
        (micros + self.shift_days * MICROS_PER_DAY).to_string()
    }

    /// Shifts a timestamp given as a decimal string of nanoseconds.
    pub fn shift_nanos(&self, unshifted: &str) -> String {
        let nanos: u64 = unshifted.parse().expect("nanoseconds");
        (nanos + self.shift_days * MICROS_PER_DAY * 1_000).to_string()
    }

    /// Shifts a timestamp given in RFC 3339 format.
    pub fn shift_time(&self, unshifted: &str) -> String {
        let nanos = parse_rfc3339(unshifted).expect("a time");
        let shifted = self.shift_nanos(&nanos.to_string());
        format_rfc3339(shifted.parse().expect("nanoseconds"))
    }

    fn shift(&self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.shift(item)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    match field.as_str() {
                        Some(text) if name.ends_with("imeUnixNano") => *field = self.shift_nanos(text).into(),
                        _ => self.shift(field),
                    }
                }
            }
            _ => {}
        }
    }
}
