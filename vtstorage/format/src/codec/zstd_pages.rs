//! Compresses pages with zstd. Contexts are reused, because creating one costs more than processing a page.

use common_model::invariant::DebugUnwrap;
use vtstorage_disk::error::StorageError;

/// The zstd compression level. At this page size, higher levels cost more CPU than they save in disk space.
const ZSTD_LEVEL: i32 = 1;

/// Compresses pages.
pub struct PageCompressor(zstd::bulk::Compressor<'static>);

impl PageCompressor {
    pub fn new() -> Result<Self, StorageError> {
        zstd::bulk::Compressor::new(ZSTD_LEVEL).map(Self).map_err(zstd_error)
    }

    /// Compresses `raw` and appends the result to `out`.
    pub fn compress(&mut self, raw: &[u8], out: &mut Vec<u8>) -> Result<(), StorageError> {
        let start = out.len();
        out.resize(start + zstd::zstd_safe::compress_bound(raw.len()), 0);
        let destination = out.get_mut(start..).debug_unwrap_or_default();
        let size = self.0.compress_to_buffer(raw, destination).map_err(zstd_error)?;
        out.truncate(start + size);
        Ok(())
    }
}

/// Decompresses pages. The zstd context is created on first use.
#[derive(Default)]
pub struct PageDecompressor(Option<zstd::bulk::Decompressor<'static>>);

impl PageDecompressor {
    /// True if the context has been created.
    pub fn has_context(&self) -> bool {
        self.0.is_some()
    }

    /// Decompresses a page whose content must be at most `limit` bytes.
    pub fn decompress(&mut self, page: &[u8], limit: usize) -> Result<Vec<u8>, StorageError> {
        let size = zstd::zstd_safe::get_frame_content_size(page).ok().flatten();
        let size = size
            .and_then(|size| usize::try_from(size).ok())
            .filter(|size| *size <= limit);
        let size = size.ok_or_else(|| StorageError::corrupt("compressed page", "its size is missing or too large"))?;
        let context = match &mut self.0 {
            Some(context) => context,
            none => none.insert(zstd::bulk::Decompressor::new().map_err(zstd_error)?),
        };
        context.decompress(page, size).map_err(zstd_error)
    }
}

fn zstd_error(e: std::io::Error) -> StorageError {
    StorageError::corrupt("compressed page", e.to_string())
}
