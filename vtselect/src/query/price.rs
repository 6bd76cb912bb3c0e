//! What stored bytes cost.

use std::str::FromStr;

/// The flag that gives it.
pub const PRICE_FLAG: &str = "usage.gigabytePrice";

/// What it costs to keep 10⁹ bytes for a month.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct GigabytePrice(f64);

impl GigabytePrice {
    /// What so many bytes cost a month.
    pub fn of(self, bytes: f64) -> f64 {
        bytes / 1e9 * self.0
    }
}

impl FromStr for GigabytePrice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let price = text.parse().ok().filter(|price| (0.0..=1e12).contains(price));
        price
            .map(Self)
            .ok_or("expected a decimal number without a currency, such as 0.08")
    }
}
