//! The encoding of a sync marker in RocksDB. See `wal::sync_markers` for its purpose.

use common_model::time::UnixNanos;

/// The last sync marker, as stored in RocksDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WalSyncMarker {
    pub(crate) number: u64,
    pub(crate) time: UnixNanos,
}

impl WalSyncMarker {
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.number.to_be_bytes());
        bytes[8..].copy_from_slice(&self.time.0.to_be_bytes());
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (number, time) = bytes.split_first_chunk::<8>()?;
        Some(Self {
            number: u64::from_be_bytes(*number),
            time: UnixNanos(u64::from_be_bytes(time.try_into().ok()?)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_markers_round_trip() {
        let marker = WalSyncMarker {
            number: 7,
            time: UnixNanos(70),
        };
        assert_eq!(WalSyncMarker::from_bytes(&marker.to_bytes()), Some(marker));
        assert_eq!(WalSyncMarker::from_bytes(&[0; 15]), None);
    }
}
