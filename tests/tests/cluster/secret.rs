//! A secret that must be erased, and a search for it in files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::path::{Path, PathBuf};
use tests::load::Random;

/// Any fragment of this length counts as a match, because page and compression frame boundaries may split the secret.
const FRAGMENT_LEN: usize = 32;

/// 256 random bytes. No codec can compress them, so they appear verbatim in files.
#[derive(Clone, Debug)]
pub struct PlantedSecret(pub Vec<u8>);

impl PlantedSecret {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        Self((0..256).map(|_| random.below(256) as u8).collect())
    }

    /// Returns the secret in Base64, the form used in filters and responses.
    pub fn to_base64(&self) -> String {
        STANDARD.encode(&self.0)
    }

    /// True if `bytes` contains a fragment of the secret, raw or in Base64.
    pub fn is_in(&self, bytes: &[u8]) -> bool {
        self.pattern().is_match(bytes)
    }

    fn pattern(&self) -> regex::bytes::Regex {
        let encoded = self.to_base64();
        let fragments = self
            .0
            .chunks_exact(FRAGMENT_LEN)
            .chain(encoded.as_bytes().chunks_exact(FRAGMENT_LEN));
        let literal = |fragment: &[u8]| {
            fragment
                .iter()
                .map(|byte| format!("\\x{byte:02x}"))
                .collect::<Vec<_>>()
                .concat()
        };
        let fragments: Vec<String> = fragments.map(literal).collect();
        regex::bytes::Regex::new(&format!("(?-u){}", fragments.join("|"))).expect("literals")
    }

    /// Returns the files under `folder` that contain the secret.
    pub fn files_in(&self, folder: &Path) -> Vec<PathBuf> {
        let pattern = self.pattern();
        let mut found = Vec::new();
        let mut folders = vec![folder.to_owned()];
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
