//! Disks that lose everything that was not synced when their power is cut: appended bytes, and the creation, renaming
//! and removal of files and directories. Bytes that were overwritten in place stay, as if the kernel had written them.
//!
//! Servers run with `power_cut.c`, which appends a line to a journal for each completed sync:
//!
//! ```text
//! file INODE SIZE end
//! directory INODE NAME/INODE… end
//! ```

use crate::process::Server;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The disks of the servers in one test.
#[derive(Debug)]
pub struct VolatileDisks {
    state: TempDir,
}

/// What has been synced, by inode number.
#[derive(Default)]
struct SyncedState {
    sizes: HashMap<u64, u64>,
    directories: HashMap<u64, Vec<(String, u64)>>,
}

impl VolatileDisks {
    /// Compiles the library that records syncs.
    ///
    /// # Panics
    /// Without a C compiler.
    pub fn create() -> Self {
        let state = tempfile::tempdir().expect("temporary directory");
        let path = state.path();
        fs::create_dir(path.join("inodes")).expect("a directory");
        fs::write(path.join("journal"), "").expect("a file");
        fs::write(path.join("power_cut.c"), include_str!("power_cut.c")).expect("a file");
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", "-o", "power_cut.so", "power_cut.c"])
            .current_dir(path)
            .status();
        assert!(compiled.expect("run cc").success(), "power_cut.c does not compile");
        Self { state }
    }

    /// Returns the environment variables with which a server must run.
    pub fn environment(&self) -> Vec<(&'static str, PathBuf)> {
        let state = self.state.path();
        vec![
            ("LD_PRELOAD", state.join("power_cut.so")),
            ("POWER_CUT_STATE", state.to_owned()),
        ]
    }

    /// Adds an empty disk, and returns a data directory on it that does not exist yet.
    pub fn add_disk(&self) -> PathBuf {
        let disk = tempfile::tempdir_in(self.state.path()).expect("temporary directory");
        disk.keep().join("store")
    }

    /// Kills the servers, and reverts their disks to what they have synced.
    pub fn cut_power<'s>(&self, servers: impl IntoIterator<Item = &'s mut Server>) {
        let mut servers: Vec<&mut Server> = servers.into_iter().collect();
        servers.iter_mut().for_each(|server| server.kill());
        let synced = self.read_journal();
        for server in servers {
            let disk = server.data_dir().parent().expect("a disk");
            // The old directories are kept, so that no new one gets the inode number of a journal entry.
            let discarded = tempfile::tempdir_in(self.state.path()).expect("temporary directory");
            fs::rename(server.data_dir(), discarded.keep()).expect("move the data directory");
            self.restore_directory(&synced, inode(disk), disk);
        }
    }

    fn read_journal(&self) -> SyncedState {
        let journal = fs::read_to_string(self.state.path().join("journal")).expect("the journal");
        let number = |text: &str| text.parse::<u64>().expect("a number");
        let mut synced = SyncedState::default();
        for line in journal.lines() {
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["file", inode, size, "end"] => {
                    let longest = synced.sizes.entry(number(inode)).or_default();
                    *longest = number(size).max(*longest);
                }
                ["directory", inode, entries @ .., "end"] => {
                    let entries = entries.iter().map(|entry| entry.split_once('/').expect("an entry"));
                    let entries = entries.map(|(name, inode)| (name.to_owned(), number(inode)));
                    synced.directories.insert(number(inode), entries.collect());
                }
                // A server was killed while it wrote this line.
                _ => {}
            }
        }
        synced
    }

    /// Fills the empty directory `target` with the synced entries of `directory`, and records them as synced.
    fn restore_directory(&self, synced: &SyncedState, directory: u64, target: &Path) {
        let mut record = format!("\ndirectory {}", inode(target));
        for (name, entry) in synced.directories.get(&directory).into_iter().flatten() {
            let path = target.join(name);
            let file = self.state.path().join("inodes").join(entry.to_string());
            if file.exists() {
                fs::hard_link(&file, &path).expect("a link");
                let size = synced.sizes.get(entry).copied().unwrap_or_default();
                let file = File::options().write(true).open(&file).expect("a file");
                let size = size.min(file.metadata().expect("a file").len());
                file.set_len(size).expect("truncate a file");
            } else {
                fs::create_dir(&path).expect("a directory");
                self.restore_directory(synced, *entry, &path);
            }
            record += &format!(" {name}/{}", inode(&path));
        }
        record += " end";
        let journal = File::options().append(true).open(self.state.path().join("journal"));
        let appended = journal.and_then(|mut journal| journal.write_all(record.as_bytes()));
        appended.expect("append to the journal");
    }
}

fn inode(path: &Path) -> u64 {
    fs::metadata(path).expect("an existing path").ino()
}
