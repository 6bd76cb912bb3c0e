//! Runs `vtctl` to completion.

use crate::process::{ProcessOutput, binary_path};
use serde_json::Value;
use std::ffi::OsStr;
use std::process::{Command, Stdio};

/// Runs `vtctl` with these arguments and environment variables. It inherits all other variables except `VT_*` and
/// `VTCTL_*`, which would act as flags.
///
/// # Panics
/// If it cannot be run.
pub fn vtctl(arguments: &[&str], variables: &[(&str, &str)]) -> ProcessOutput {
    vtctl_with_input(arguments, variables, Stdio::null())
}

/// Like [`vtctl`], with this standard input.
///
/// # Panics
/// If it cannot be run.
pub fn vtctl_with_input(arguments: &[&str], variables: &[(&str, &str)], input: impl Into<Stdio>) -> ProcessOutput {
    let output = Command::new(binary_path("vtctl"))
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| !is_flag_variable(name)))
        .envs(variables.iter().copied())
        .args(arguments)
        .stdin(input)
        .output()
        .expect("run vtctl");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    ProcessOutput {
        status: output.status,
        stdout: text(output.stdout),
        stderr: text(output.stderr),
    }
}

fn is_flag_variable(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_uppercase();
    name.starts_with("VT_") || name.starts_with("VTCTL_")
}

/// Runs `vtctl --json` and parses its output.
///
/// # Panics
/// If the command fails.
pub fn vtctl_json(arguments: &[&str]) -> Value {
    let arguments: Vec<&str> = arguments.iter().copied().chain(["--json"]).collect();
    let output = vtctl(&arguments, &[]);
    assert!(output.status.success(), "{output:?}");
    serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}
