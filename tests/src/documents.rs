//! Runs the shell commands in `docs` verbatim, so that the commands an operator copies are known to work.

use crate::process::{Server, TEST_TIMEOUT, binary_path};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A page of the manual.
#[derive(Debug)]
pub struct ManualPage {
    name: String,
    text: String,
}

impl ManualPage {
    /// Reads `docs/NAME`.
    ///
    /// # Panics
    /// If the page does not exist.
    pub fn open(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        Self {
            name: name.to_owned(),
            text,
        }
    }

    /// Returns the shell code blocks between `heading` and the next heading.
    ///
    /// # Panics
    /// If there are none, which may mean that the heading was renamed.
    pub fn commands(&self, heading: &str) -> Vec<String> {
        self.code_blocks(heading, "sh")
    }

    /// Like [`Self::commands`], for the code blocks in any language.
    ///
    /// # Panics
    /// If there are none.
    pub fn code_blocks(&self, heading: &str, language: &str) -> Vec<String> {
        let opening_fence = format!("```{language}");
        let lines = self.text.lines().skip_while(|line| title(line) != Some(heading));
        let mut blocks: Vec<String> = Vec::new();
        let mut in_block = false;
        for line in lines.skip(1) {
            match (in_block, line.trim()) {
                (false, fence) if fence == opening_fence => {
                    blocks.push(String::new());
                    in_block = true;
                }
                (true, "```") => in_block = false,
                (false, _) if title(line).is_some() => break,
                (true, _) => {
                    if let Some(block) = blocks.last_mut() {
                        *block += line;
                        *block += "\n";
                    }
                }
                (false, _) => {}
            }
        }
        assert!(!blocks.is_empty(), "{} has no {language} below {heading:?}", self.name);
        blocks
    }
}

/// Returns the text of a Markdown heading, or `None` for any other line.
fn title(line: &str) -> Option<&str> {
    let text = line.trim_start_matches('#');
    (text.len() < line.len())
        .then_some(text)
        .and_then(|text| text.strip_prefix(' '))
}

/// An operator's shell, in which `NODE` is the address of a running storage node, as the manual assumes.
pub struct OperatorShell {
    node: SocketAddr,
    home: TempDir,
}

impl OperatorShell {
    /// Creates a shell with a temporary working directory.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub fn for_node(node: SocketAddr) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        Self { node, home }
    }

    fn command(&self, commands: &str) -> Command {
        let vtctl = binary_path("vtctl");
        let path = std::env::var_os("PATH").unwrap_or_default();
        let extra_dirs = [self.home.path(), vtctl.parent().expect("a directory")].map(Path::to_owned);
        let path = std::env::join_paths(extra_dirs.into_iter().chain(std::env::split_paths(&path)));
        let mut shell = Command::new("bash");
        // The binaries would read these variables as flags.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("VT_")) {
            shell.env_remove(name);
        }
        shell
            .args(["-euo", "pipefail", "-c", commands])
            .env("PATH", path.expect("a search path"))
            .env("NODE", self.node.to_string())
            .current_dir(self.home.path());
        shell
    }

    /// Runs the commands to completion and returns their stdout.
    ///
    /// # Panics
    /// If they fail. The message includes all their output.
    pub fn run(&self, commands: &str) -> String {
        let output = self.command(commands).output().expect("bash");
        checked_stdout(commands, &output)
    }

    /// Like [`Self::run`], but as if on the host of `server`: `systemctl restart` stops its process and starts it
    /// again.
    ///
    /// # Panics
    /// If the commands fail or do not restart the server.
    pub fn run_on_server_host(&self, server: &mut Server, commands: &str) -> String {
        let restart_requested = self.home.path().join("asked");
        let restart_done = self.home.path().join("done");
        let systemctl = self.home.path().join("systemctl");
        let script = "#!/bin/sh\n[ \"$1\" = restart ] || exit 1\ntouch asked\nuntil [ -e done ]; do sleep 0.05; done\n";
        fs::write(&systemctl, script).expect("a script");
        make_executable(&systemctl);
        let running = self.command(commands);
        thread::scope(|scope| {
            let commands = scope.spawn(move || {
                let mut running = running;
                running.output().expect("bash")
            });
            let deadline = Instant::now() + TEST_TIMEOUT;
            while !restart_requested.exists() && !commands.is_finished() && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(20));
            }
            let restarts = restart_requested.exists();
            if restarts {
                assert!(server.stop().success(), "{}", server.log());
                server.start_again();
            }
            fs::write(&restart_done, "").expect("a file");
            let output = commands.join().expect("the commands");
            for file in [&restart_requested, &restart_done, &systemctl] {
                let _ = fs::remove_file(file);
            }
            assert!(restarts, "nothing was restarted: {output:?}");
            checked_stdout("systemctl", &output)
        })
    }
}

fn make_executable(path: &Path) {
    use std::os::unix::fs::PermissionsExt as _;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("permissions");
}

fn checked_stdout(commands: &str, output: &Output) -> String {
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{commands}\n{}\n{out}{err}", output.status);
    out.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_extracted_by_heading() {
        let text =
            "# A\n```sh\none\n```\n## B\ntext\n```sh\ntwo # x\nthree\n```\n```yaml\nno\n```\n```sh\nfour\n```\n## C\n";
        let document = ManualPage {
            name: "x".into(),
            text: text.into(),
        };
        assert_eq!(document.commands("A"), ["one\n"]);
        assert_eq!(document.commands("B"), ["two # x\nthree\n", "four\n"]);
    }
}
