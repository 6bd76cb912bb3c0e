//! Invariants of the write stream's decoder that must hold for arbitrary input. Shared by the fuzz target and by the
//! test that runs its corpus. In both, `crate::rpc` is the module of `common_server`.

use crate::rpc::proto::WriteBatch;
use crate::rpc::write_stream::{BatchDecoder, CompressionWindow};
use prost::Message as _;
use tonic::metadata::{MetadataMap, MetadataValue};

const WINDOW_LOG: u32 = 19;

/// Checks the input as a compressed batch, and as the content of one. Returns whether it is either.
pub(crate) fn check(data: &[u8]) -> bool {
    let is_batch = WriteBatch::decode(data).is_ok_and(|batch| new_decoder().decode(&batch).is_ok());
    // Few mutations of compressed bytes would get past zstd.
    let batch = WriteBatch {
        length: u32::try_from(data.len()).unwrap(),
        data: zstd::bulk::compress(data, 1).unwrap().into(),
    };
    let mut decoder = new_decoder();
    let Ok(first) = decoder.decode(&batch) else {
        return is_batch;
    };
    // The repetition can exceed the limit on resources, but must not change those of the first batch.
    if let Ok(second) = decoder.decode(&batch) {
        assert_eq!(first.len(), second.len());
        for ((_, original), (_, repeated)) in first.iter().zip(&second) {
            assert_eq!(original.payload, repeated.payload);
        }
    }
    true
}

fn new_decoder() -> BatchDecoder {
    let mut metadata = MetadataMap::new();
    metadata.insert("vt-window-log", MetadataValue::from(WINDOW_LOG));
    BatchDecoder::new(CompressionWindow::from_metadata(&metadata).unwrap()).unwrap()
}
