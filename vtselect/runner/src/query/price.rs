//! The price of storage, for usage reports.

use std::str::FromStr;

/// Name of the flag that sets the price.
pub const PRICE_FLAG: &str = "usage.gigabytePrice";

/// Price of storing 10⁹ bytes for one month.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct GigabytePrice(f64);

impl GigabytePrice {
    /// Returns the monthly cost of storing `bytes`.
    pub fn monthly_cost(self, bytes: f64) -> f64 {
        bytes / 1e9 * self.0
    }
}

/// The string is not a price.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("expected a decimal number without a currency, such as 0.08")]
pub struct InvalidPrice;

impl FromStr for GigabytePrice {
    type Err = InvalidPrice;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let price = text.parse().ok().filter(|price| (0.0..=1e12).contains(price));
        price.map(Self).ok_or(InvalidPrice)
    }
}
