//! Something that has to be gone, and the search for it in files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::path::{Path, PathBuf};
use tests::load::Random;

/// Any piece of this length counts: pages and compressed frames may cut the whole.
const PIECE: usize = 32;

/// 256 random bytes. No codec shortens them, so that they stand in files as they are.
#[derive(Clone, Debug)]
pub struct Secret(pub Vec<u8>);

impl Secret {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        Self((0..256).map(|_| random.below(256) as u8).collect())
    }

    /// As filters name it and answers show it.
    pub fn text(&self) -> String {
        STANDARD.encode(&self.0)
    }

    /// Whether a piece of it or of its text is in these bytes.
    pub fn is_in(&self, bytes: &[u8]) -> bool {
        self.pattern().is_match(bytes)
    }

    fn pattern(&self) -> regex::bytes::Regex {
        let text = self.text();
        let pieces = self.0.chunks_exact(PIECE).chain(text.as_bytes().chunks_exact(PIECE));
        let literal = |piece: &[u8]| {
            piece
                .iter()
                .map(|byte| format!("\\x{byte:02x}"))
                .collect::<Vec<_>>()
                .concat()
        };
        let pieces: Vec<String> = pieces.map(literal).collect();
        regex::bytes::Regex::new(&format!("(?-u){}", pieces.join("|"))).expect("literals")
    }

    /// The files below a folder that hold it.
    pub fn files_in(&self, folder: &Path) -> Vec<PathBuf> {
        let (pattern, mut found, mut folders) = (self.pattern(), Vec::new(), vec![folder.to_owned()]);
        while let Some(folder) = folders.pop() {
            for path in std::fs::read_dir(&folder)
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.path())
            {
                if path.is_dir() {
                    folders.push(path);
                } else if std::fs::read(&path).is_ok_and(|bytes| pattern.is_match(&bytes)) {
                    found.push(path);
                }
            }
        }
        found
    }
}
