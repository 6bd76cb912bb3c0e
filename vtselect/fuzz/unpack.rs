//! Invariants of the parsers behind LogsQL's `unpack_*` and `unroll` pipes that must hold for arbitrary input. Shared
//! by the fuzz target and by the test that runs its corpus. In both, `crate::exec` is the module of `vtselect_logsql`.

use crate::exec::syslog::SyslogClock;
use crate::exec::{json, logfmt, syslog};
use std::hint::black_box;
use std::iter::once;

const NOW: i64 = 1_700_000_000_000_000_000;

/// Parses the input in each format. As a value, it must survive packing and unpacking. Returns whether it is a string.
pub(crate) fn check(data: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(data) else { return false };
    black_box(json::object_fields(text, &[]));
    black_box(json::array_items(text));
    black_box(logfmt::parse(text));
    // The query chooses the offset.
    for offset in [0, i64::MIN, i64::MAX] {
        black_box(syslog::parse(text, SyslogClock { now: NOW, offset }));
    }
    // Packing omits empty values.
    if !text.is_empty() {
        let packed = json::encode_object(once(("key", text)));
        let unpacked = json::object_fields(&packed, &[]);
        assert_eq!(unpacked, Some(vec![("key".to_owned(), text.to_owned())]));
    }
    true
}
