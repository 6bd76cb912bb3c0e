//! What the front APIs share of HTTP: bodies, query parameters, the bytes of JSON, the marks of partial and estimated answers, and
//! their price. It knows no particular API.

mod body;
mod estimated;
pub mod json;
mod params;
mod partial;
mod price;

pub use body::{count_bodies, read_body};
pub use estimated::{ESTIMATED, answer_with, mark_estimated, with_estimated_header};
pub use params::Params;
pub use partial::{add_partial_reason, mark_partial, partial_warning, track_partial};
pub use price::{answer_with_cost, tell_price};
