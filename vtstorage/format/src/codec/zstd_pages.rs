//! Compresses pages with zstd. Each thread reuses its contexts, because creating one costs more than processing a page.

use common_model::invariant::DebugUnwrap;
use std::cell::RefCell;
use vtstorage_disk::error::StorageError;
use zstd::zstd_safe::{self, CCtx, DCtx, ErrorCode};

/// The zstd compression level. At this page size, higher levels cost more CPU than they save in disk space.
const ZSTD_LEVEL: i32 = 1;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// Compresses `raw` and appends the result to `out`.
pub fn compress_page(raw: &[u8], out: &mut Vec<u8>) -> Result<(), StorageError> {
    let start = out.len();
    out.resize(start + zstd_safe::compress_bound(raw.len()), 0);
    let destination = out.get_mut(start..).debug_unwrap_or_default();
    let size = COMPRESSOR.with_borrow_mut(|context| context.compress(destination, raw, ZSTD_LEVEL));
    out.truncate(start + size.map_err(zstd_error)?);
    Ok(())
}

/// Decompresses a page whose content must be at most `limit` bytes.
pub fn decompress_page(page: &[u8], limit: usize) -> Result<Vec<u8>, StorageError> {
    let size = zstd_safe::get_frame_content_size(page).ok().flatten();
    let size = size
        .and_then(|size| usize::try_from(size).ok())
        .filter(|size| *size <= limit);
    let size = size.ok_or_else(|| StorageError::corrupt("compressed page", "its size is missing or too large"))?;
    let mut raw = Vec::with_capacity(size);
    DECOMPRESSOR
        .with_borrow_mut(|context| context.decompress(&mut raw, page))
        .map_err(zstd_error)?;
    Ok(raw)
}

fn zstd_error(code: ErrorCode) -> StorageError {
    StorageError::corrupt("compressed page", zstd_safe::get_error_name(code))
}
