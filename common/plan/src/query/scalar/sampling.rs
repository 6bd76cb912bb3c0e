//! The sampling threshold that OpenTelemetry records in the trace state. For example, `ot=th:c` means that one in four
//! spans was kept.

/// Each trace has a random value below this limit. It is kept if that value is at least the threshold.
const RANDOMNESS_RANGE: u64 = 1 << 56;
/// Number of hexadecimal digits in a threshold. Trailing zeros may be omitted.
const THRESHOLD_DIGITS: usize = 14;

/// Returns the sampling threshold in a trace state, if there is one.
pub fn sampling_threshold(trace_state: &str) -> Option<u64> {
    let members = trace_state
        .split(',')
        .filter_map(|member| member.trim().strip_prefix("ot="));
    let digits = members
        .flat_map(|fields| fields.split(';'))
        .find_map(|field| field.strip_prefix("th:"))?;
    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let missing = THRESHOLD_DIGITS
        .checked_sub(digits.len())
        .filter(|_| is_hex && !digits.is_empty())?;
    Some(u64::from_str_radix(digits, 16).ok()? << (4 * missing))
}

/// Returns the number of original spans that each sampled span represents.
pub fn adjusted_count(threshold: u64) -> f64 {
    RANDOMNESS_RANGE as f64 / RANDOMNESS_RANGE.saturating_sub(threshold).max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjusted_count_is_derived_from_the_trace_state() {
        let spans = |state| sampling_threshold(state).map(adjusted_count);
        for (state, expected) in [
            ("ot=th:0", Some(1.0)),
            ("ot=th:8", Some(2.0)),
            ("ot=th:c", Some(4.0)),
            ("ot=rv:9b8233f7e3a151;th:c", Some(4.0)),
            ("dd=s:1;th:8, ot=th:e", Some(8.0)),
            ("ot=th:ffffffffffffff", Some((1u64 << 56) as f64)),
            ("", None),
            ("dd=th:8", None),
            ("ot=th:", None),
            ("ot=th:+8", None),
            ("ot=th:123456789abcdef", None),
        ] {
            assert_eq!(spans(state), expected, "{state}");
        }
    }
}
