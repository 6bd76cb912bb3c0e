//! Compatibility of flags and `vtctl` commands. They are run rather than looked up in `--help`, because an old name may
//! be a hidden alias.

use super::PublicInterface;
use crate::released_data::RecordedRelease;
use regex::Regex;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use tests::process::binary_path;

pub(super) const SERVERS: [&str; 4] = ["vtsingle", "vtstorage", "vtinsert", "vtselect"];
const FLAGS: &str = "flags.txt";
const COMMANDS: &str = "vtctl.txt";
/// The exit status for a command line that cannot be parsed.
const USAGE_ERROR: i32 = 2;

pub(super) fn run(binary: &Path, arguments: &[&str]) -> Output {
    // Some commands write files.
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(binary);
    command.args(arguments).env_clear().current_dir(&folder);
    command.stdin(Stdio::null()).output().expect("run the program")
}

/// True if the server accepts `flag`, which is `--name=VALUE`, or `--name` for a flag without a value.
fn accepts(server: &Path, flag: &str) -> bool {
    // Flags are parsed in order. A flag that needs a value consumes `--version`, so the help is printed instead of the
    // version.
    let output = run(server, &[flag, "--version", "--help"]);
    output.status.success() && String::from_utf8_lossy(&output.stdout).lines().count() == 1
}

pub(super) fn record_flags(release: &RecordedRelease) {
    let listed = Regex::new(r"(?m)^ {2,6}(--[\w.]+)").unwrap();
    let mut flags = PublicInterface::default();
    for name in SERVERS {
        let server = release.bin_dir.join(name);
        let help = String::from_utf8(run(&server, &["--help"]).stdout).expect("UTF-8");
        for (_, [flag]) in listed.captures_iter(&help).map(|found| found.extract()) {
            let mut forms = [flag.to_owned(), format!("{flag}=VALUE")].into_iter();
            flags.add(name, forms.find(|form| accepts(&server, form)));
        }
    }
    flags.write(&release.folder.join(FLAGS));
}

#[test]
fn servers_accept_the_released_flags() {
    let mut missing = PublicInterface::read_required(FLAGS);
    missing.retain(|name, flag| {
        let name = SERVERS.into_iter().find(|server| *server == name).expect("a server");
        !accepts(&binary_path(name), flag)
    });
    missing.assert_nothing_is_missing();
}

/// True if the last word is a subcommand and not an argument of the preceding one: `vtctl repair WORD` accepts any word
/// as a node.
fn is_command(vtctl: &Path, words: &[&str]) -> bool {
    let help = |words: &[&str]| run(vtctl, &[words, &["--help"]].concat());
    let command_help = help(words);
    command_help.status.success() && command_help.stdout != help(&words[..words.len() - 1]).stdout
}

#[test]
fn vtctl_accepts_the_released_commands() {
    // A node that closes each connection, so that a command fails right after it was parsed.
    let node = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let addr = node.local_addr().expect("an address").to_string();
    std::thread::spawn(move || node.incoming().for_each(drop));
    let vtctl = binary_path("vtctl");
    let mut missing = PublicInterface::read_required(COMMANDS);
    missing.retain(|command, arguments| {
        let words: Vec<&str> = command.split(' ').skip(1).collect();
        let arguments = arguments.replace("$ADDR", &addr);
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let status = run(&vtctl, &[&words[..], &arguments, &["--addr", &addr]].concat()).status;
        status.code().is_none_or(|code| code == USAGE_ERROR) || !is_command(&vtctl, &words)
    });
    missing.assert_nothing_is_missing();
}
