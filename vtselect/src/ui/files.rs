//! The static files of the web UI from `vtselect/ui`, embedded in the binary.

use axum::http::HeaderMap;
use axum::http::header::ACCEPT_ENCODING;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hashbrown::HashMap;
use std::io::Write as _;
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64;

#[derive(rust_embed::Embed)]
#[folder = "ui"]
struct EmbeddedUiFiles;

/// The served files, by path relative to the UI's root.
static FILES: LazyLock<HashMap<String, StaticFile>> = LazyLock::new(|| {
    let files = EmbeddedUiFiles::iter().filter_map(|path| {
        let mime_type = content_type(&path)?;
        let content = EmbeddedUiFiles::get(&path)?.data.into_owned();
        Some((path.into_owned(), StaticFile::new(mime_type, content)))
    });
    files.collect()
});

/// A hash of the contents of all files.
pub(super) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut tags: Vec<String> = FILES
        .iter()
        .map(|(path, file)| format!("{path} {}", file.etag))
        .collect();
    tags.sort_unstable();
    format!("{:016x}", xxh3_64(tags.concat().as_bytes()))
});

/// Returns the paths of all files.
pub(super) fn paths() -> impl Iterator<Item = &'static str> {
    FILES.keys().map(String::as_str)
}

/// Returns the content type, which is sent with each file and which browsers are told not to sniff. `None` for files
/// that are only used in UI development, such as type declarations.
fn content_type(path: &str) -> Option<&'static str> {
    if path.ends_with(".d.ts") {
        return None;
    }
    Some(match path.rsplit_once('.')?.1 {
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "html" => "text/html; charset=utf-8",
        "svg" => "image/svg+xml",
        "json" => "application/json",
        "png" => "image/png",
        "ico" => "image/x-icon",
        _ => return None,
    })
}

/// A static file, prepared for serving.
pub(super) struct StaticFile {
    pub(super) content_type: &'static str,
    /// A weak ETag, because it covers both the plain and the compressed form
    pub(super) etag: String,
    pub(super) plain: Bytes,
    /// Compressed once at the highest level, unlike API responses, which favor speed. Empty if compression does not
    /// reduce the size
    pub(super) gzip: Bytes,
}

impl StaticFile {
    fn new(content_type: &'static str, content: Vec<u8>) -> Self {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        // Writing to a vector does not fail; without a compressed form the plain one is sent.
        let gzip = encoder.write_all(&content).and_then(|()| encoder.finish());
        let gzip = gzip.unwrap_or_default();
        Self {
            content_type,
            etag: etag(&content),
            gzip: if gzip.len() < content.len() {
                gzip.into()
            } else {
                Bytes::new()
            },
            plain: content.into(),
        }
    }
}

/// Returns the ETag of `content`.
pub(super) fn etag(content: &[u8]) -> String {
    format!("W/\"{:016x}\"", xxh3_64(content))
}

/// Returns the file at `path`, relative to the UI's root.
pub(super) fn find(path: &str) -> Option<&'static StaticFile> {
    FILES.get(path)
}

/// True if the client accepts gzip encoding.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted.unwrap_or_default().split(',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        name.trim().eq_ignore_ascii_case("gzip") && !matches!(weight.trim(), "q=0" | "q=0.0" | "q=0.00" | "q=0.000")
    })
}
