//! HTTP helpers shared by all query APIs: request and response bodies, URL parameters, JSON encoding, and the response
//! headers for caveats and object storage cost. Nothing here is specific to one API.

mod body;
mod caveats;
mod cost;
pub mod json;
mod mirrors;
mod misspelled_params;
pub mod openapi;
mod params;
mod response;

pub use body::{read_body, track_body_memory};
pub(crate) use caveats::client_accepts_caveats;
pub use caveats::{add_caveat_headers, mark_partial, request_caveats, track_caveats};
pub use cost::{add_cost_headers, track_cost};
pub(crate) use mirrors::UsedMirrors;
pub use mirrors::add_mirror_header;
pub use params::UrlParams;
pub use response::{
    JSON_CONTENT_TYPE, RESPONSE_MEMORY_PURPOSE, ResponseBody, ResponseRenderer, ResponseWriter, resource_groups,
    send_to_client, write_resource_spans,
};
