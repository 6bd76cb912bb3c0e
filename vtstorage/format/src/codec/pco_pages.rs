//! Numeric pages compressed with `pco`, which works well for quantities such as timestamps and durations.

use super::{IntKind, PAGE_VALUES, SegmentWriter};
use pco::data_types::Number;
use pco::wrapped::FileCompressor;
use pco::{ChunkConfig, DeltaSpec, PagingSpec};
use vtstorage_disk::error::StorageError;

/// The `pco` compression level. Higher levels cost more than they save here.
const PCO_LEVEL: usize = 4;
/// Maximum number of values in a `pco` chunk.
pub(super) const MAX_PCO_VALUES: usize = 1 << 24;

pub(super) fn pco_error(e: pco::errors::PcoError) -> StorageError {
    StorageError::corrupt("page of numbers", e.to_string())
}

/// Reads the `n` values of a page.
pub(super) fn read_pco<T: Number + Default>(
    chunk: &mut pco::wrapped::ChunkDecompressor<T>,
    page: &[u8],
    n: usize,
) -> Result<Vec<T>, StorageError> {
    let mut out = vec![T::default(); n];
    chunk
        .page_decompressor(page, n)
        .and_then(|mut p| p.read(&mut out))
        .map_err(pco_error)?;
    Ok(out)
}

fn config(n: usize) -> ChunkConfig {
    let mut pages = vec![PAGE_VALUES; n / PAGE_VALUES];
    if !n.is_multiple_of(PAGE_VALUES) {
        pages.push(n % PAGE_VALUES);
    }
    ChunkConfig::default()
        .with_compression_level(PCO_LEVEL)
        .with_paging_spec(PagingSpec::Exact(pages))
}

/// Estimates the compressed size of `values` in bytes.
pub(super) fn pco_size(kind: IntKind, values: &[u64]) -> Result<usize, StorageError> {
    let mut pages = 0;
    let meta = for_each_pco_page(kind, values, |_, page| pages += page.len())?;
    Ok(pages + meta.len() / 8)
}

/// Writes `values` as pages. Returns the `pco` header and chunk metadata.
pub(super) fn write_pco(
    kind: IntKind,
    values: &[u64],
    writer: &mut SegmentWriter<'_>,
) -> Result<Vec<u8>, StorageError> {
    for_each_pco_page(kind, values, |n, page| writer.push_page(n as u32, page))
}

/// Compresses `values` and calls `on_page` for each page. Returns the `pco` header and chunk metadata.
fn for_each_pco_page(
    kind: IntKind,
    values: &[u64],
    on_page: impl FnMut(usize, &[u8]),
) -> Result<Vec<u8>, StorageError> {
    match kind {
        IntKind::Unsigned => compress_pages(values, on_page),
        IntKind::Signed => compress_pages(&values.iter().map(|v| v.cast_signed()).collect::<Vec<_>>(), on_page),
        IntKind::Double => compress_pages(&values.iter().map(|v| f64::from_bits(*v)).collect::<Vec<_>>(), on_page),
    }
}

/// Returns whether to store values or their differences, by a trial on the page in the middle. `pco` would also consider
/// its lookback encoding, whose decoder clears 512 KiB for every page. That takes as long as the rest of a scan.
fn choose_delta<T: Number>(values: &[T]) -> Result<DeltaSpec, StorageError> {
    let page = values.chunks(PAGE_VALUES).nth(values.len() / PAGE_VALUES / 2);
    let mut best = (usize::MAX, DeltaSpec::NoOp);
    if let Some(page) = page {
        for delta in [DeltaSpec::NoOp, DeltaSpec::TryConsecutive(1)] {
            let config = config(page.len()).with_delta_spec(delta.clone());
            let chunk = FileCompressor::default().chunk_compressor(page, &config);
            let size = chunk.map_err(pco_error)?.page_size_hint(0);
            if size < best.0 {
                best = (size, delta);
            }
        }
    }
    Ok(best.1)
}

fn compress_pages<T: Number>(values: &[T], mut on_page: impl FnMut(usize, &[u8])) -> Result<Vec<u8>, StorageError> {
    let file = FileCompressor::default();
    let mut meta = Vec::new();
    file.write_header(&mut meta).map_err(pco_error)?;
    let config = config(values.len()).with_delta_spec(choose_delta(values)?);
    let mut chunk = file.chunk_compressor(values, &config).map_err(pco_error)?;
    chunk.write_meta(&mut meta).map_err(pco_error)?;
    let mut bytes = Vec::new();
    for (i, n) in chunk.n_per_page().into_iter().enumerate() {
        bytes.clear();
        chunk.write_page(i, &mut bytes).map_err(pco_error)?;
        on_page(n, &bytes);
    }
    Ok(meta)
}
