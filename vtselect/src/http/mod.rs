//! What the front APIs share of HTTP: bodies, query parameters, the bytes of JSON, and the marks of partial and estimated answers. It
//! knows no particular API.

mod body;
mod estimated;
pub mod json;
mod params;
mod partial;

pub use body::{count_bodies, read_body};
pub use estimated::{ESTIMATED, mark_estimated, tell_of_weights};
pub use params::Params;
pub use partial::mark_partial;
