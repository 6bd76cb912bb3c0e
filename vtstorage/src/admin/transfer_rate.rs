//! Parses and describes the cluster setting `transfer_rate`.

use common_base::config::ByteSize;

/// A lower rate would stop repairs in effect, and is probably a number without its unit.
const MIN_RATE: u64 = 1 << 10;

#[derive(PartialEq, Debug, thiserror::Error)]
#[error(
    "transfer_rate={0} is not valid: give the bytes per second and node with a unit, such as 50MiB or 1GB (at least \
     1KiB), or `unlimited` or `default`. `vtctl transfers pause` stops transfers"
)]
pub(super) struct InvalidTransferRate(String);

/// Returns the value for [`common_cluster::RebalancingState::bytes_per_second`].
pub(super) fn parse(text: &str) -> Result<Option<u64>, InvalidTransferRate> {
    match text {
        "default" => Ok(None),
        "unlimited" => Ok(Some(0)),
        _ => match text.trim_end_matches("/s").parse::<ByteSize>() {
            Ok(size) if size.bytes() >= MIN_RATE => Ok(Some(size.bytes())),
            _ => Err(InvalidTransferRate(text.to_owned())),
        },
    }
}

/// The inverse of [`parse`].
pub(super) fn format(bytes_per_second: Option<u64>) -> String {
    match bytes_per_second {
        None => "default".to_owned(),
        Some(0) => "unlimited".to_owned(),
        Some(bytes) => ByteSize::new(bytes).to_string(),
    }
}

pub(super) fn describe_effect(bytes_per_second: Option<u64>) -> String {
    match bytes_per_second {
        None => "The flags of each storage node will limit its repairs and rebalancing.".to_owned(),
        Some(0) => "Repairs and rebalancing will use all capacity that clients leave.".to_owned(),
        Some(bytes) => format!(
            "Each storage node will copy at most {} per second, for repairs and rebalancing together.",
            ByteSize::new(bytes)
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_round_trip_and_ambiguous_ones_are_rejected() {
        for text in ["default", "unlimited", "50MiB"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
        assert_eq!(parse("2KiB/s"), Ok(Some(2_048)));
        for text in ["0", "50", "fast", "-1MiB", ""] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
