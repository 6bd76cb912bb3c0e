//! Decompresses messages, reusing decompressors and their buffers.

use parking_lot::Mutex;
use vtstorage_disk::error::StorageError;
use zstd::bulk::Decompressor;

/// A pool of zstd decompressors and output buffers.
#[derive(Default)]
pub(crate) struct MessageDecompressor {
    idle: Mutex<Vec<DecompressorScratch>>,
}

struct DecompressorScratch {
    decompressor: Decompressor<'static>,
    message: Vec<u8>,
}

/// Larger buffers are not reused.
const MAX_SCRATCH_BYTES: usize = 16 << 20;
/// Maximum size of a message. A larger declared size is treated as corruption.
const MAX_MESSAGE_BYTES: usize = 1 << 30;

impl std::fmt::Debug for MessageDecompressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MessageDecompressor").finish_non_exhaustive()
    }
}

impl MessageDecompressor {
    /// Decompresses `payload`, which is one or more zstd frames, and calls `read` with the message. It must be exactly
    /// `length` bytes long.
    pub(crate) fn read<T>(
        &self,
        payload: &[u8],
        length: usize,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, StorageError> {
        if length > MAX_MESSAGE_BYTES {
            return Err(StorageError::corrupt("message", "too long"));
        }
        let idle = self.idle.lock().pop();
        let mut scratch = match idle {
            Some(scratch) => scratch,
            None => DecompressorScratch {
                decompressor: Decompressor::new().map_err(zstd_error)?,
                message: Vec::new(),
            },
        };
        scratch.message.clear();
        scratch.message.reserve_exact(length);
        let size = scratch.decompressor.decompress_to_buffer(payload, &mut scratch.message);
        let outcome = match size.map_err(zstd_error)? {
            size if size == length => Ok(read(&scratch.message)),
            _ => Err(StorageError::corrupt("message", "length mismatch")),
        };
        if scratch.message.capacity() > MAX_SCRATCH_BYTES {
            scratch.message = Vec::new();
        }
        self.idle.lock().push(scratch);
        outcome
    }
}

fn zstd_error(e: std::io::Error) -> StorageError {
    StorageError::corrupt("message", e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concatenated_frames_form_one_message() {
        let frame = |text: &[u8]| zstd::bulk::compress(text, -3).unwrap();
        let payload = [frame(&[1; 5_000]), frame(b""), frame(b"xyz")].concat();
        let decompressor = MessageDecompressor::default();
        for _ in 0..3 {
            let read = |message: &[u8]| (message.len(), message.ends_with(&[1, b'x', b'y', b'z']));
            assert_eq!(decompressor.read(&payload, 5_003, read).unwrap(), (5_003, true));
        }
        for length in [0, 5_002, 5_004, usize::MAX] {
            assert!(decompressor.read(&payload, length, |_| ()).is_err(), "{length}");
        }
        assert!(decompressor.read(b"nonsense", 8, |_| ()).is_err());
        assert_eq!(decompressor.read(b"", 0, <[u8]>::len).unwrap(), 0);
    }
}
