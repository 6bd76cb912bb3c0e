//! `-h` prints the short help, and `--help` the full one. Each binary's unit tests check the content of its short help.

use std::process::Command;
use tests::process::binary_path;

fn help(binary: &'static str, arguments: &[&str]) -> String {
    let output = Command::new(binary_path(binary)).args(arguments).output().unwrap();
    assert!(output.status.success(), "{binary} {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn every_binary_has_a_one_screen_help_and_a_full_one() {
    for (binary, rare_flag) in [
        ("vtsingle", "--envflag.prefix"),
        ("vtinsert", "--envflag.prefix"),
        ("vtstorage", "--envflag.prefix"),
        ("vtselect", "--envflag.prefix"),
        ("vtctl", "--tlsServerName"),
        ("vtgen", "--attribute-keys"),
    ] {
        let short = help(binary, &["-h"]);
        assert!(short.lines().count() <= 24, "{short}");
        assert!(short.lines().all(|line| line.chars().count() <= 80), "{short}");
        assert!(short.contains(&format!("Example:\n  {binary} ")), "{short}");

        let full = help(binary, &["--help"]);
        assert!(full.contains(rare_flag), "{full}");
        assert_eq!(help(binary, &["-help"]), full);
    }
}

#[test]
fn a_vtctl_command_keeps_its_own_short_help() {
    for arguments in [["drain", "-h"], ["-h", "drain"]] {
        let text = help("vtctl", &arguments);
        assert!(text.contains("Usage: vtctl drain"), "{text}");
    }
}
