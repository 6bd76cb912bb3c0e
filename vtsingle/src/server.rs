//! Selects a server by the name of the binary. Packages contain one binary with hard links for the other names, so that
//! the code is optimized and shipped once.

use std::path::{Path, PathBuf};

/// One of the servers in the binary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Server {
    Single,
    Storage,
    Insert,
    Select,
}

const NAMES: [(&str, Server); 4] = [
    ("vtsingle", Server::Single),
    ("vtstorage", Server::Storage),
    ("vtinsert", Server::Insert),
    ("vtselect", Server::Select),
];

impl Server {
    /// Returns the server that the command names, or else the executable file. The two differ behind a symbolic link,
    /// and under a supervisor that sets its own process titles. The default is `vtsingle`.
    pub fn for_this_process() -> Self {
        let command = std::env::args_os().next().map(PathBuf::from);
        let executable = std::env::current_exe().ok();
        let mut paths = command.iter().chain(&executable);
        paths.find_map(|path| Self::from_path(path)).unwrap_or(Self::Single)
    }

    /// The file name may have a prefix or a suffix, because operators keep copies such as `vtstorage-0.7.0`. If it
    /// names several servers, the first one counts.
    fn from_path(path: &Path) -> Option<Self> {
        let file_name = path.file_name()?.to_string_lossy();
        let matches = NAMES
            .iter()
            .filter_map(|(name, server)| Some((file_name.find(name)?, *server)));
        let (_, server) = matches.min_by_key(|(position, _)| *position)?;
        Some(server)
    }
}
