//! Formats trace ids the way Jaeger does.

use common_model::ids::TraceId;
use vtselect_runner::http::json;

/// Appends a trace id: 16 digits if its upper half is zero, otherwise 32.
pub(crate) fn write_trace_id(out: &mut Vec<u8>, id: TraceId) {
    match id.0.split_at(8) {
        (high, low) if high.iter().all(|byte| *byte == 0) => json::hex(out, low),
        _ => json::hex(out, &id.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_with_a_zero_upper_half_have_16_digits() {
        let text = |low: u128| {
            let mut out = Vec::new();
            write_trace_id(&mut out, TraceId(low.to_be_bytes()));
            String::from_utf8(out).unwrap()
        };
        assert_eq!(text(1), "0000000000000001");
        assert_eq!(text(1 << 64), format!("{:032x}", 1u128 << 64));
    }
}
