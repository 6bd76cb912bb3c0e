//! Reads the time parameters of all APIs.

use super::ParamError;
use crate::http::UrlParams;
use common_model::time::UnixNanos;
use common_plan::query::scalar::{TimeArgument, TimeRole};

/// Parses a parameter as a [`TimeArgument`]. Returns `None` if it is missing or empty.
pub fn parse_time_param(
    params: &UrlParams,
    name: &'static str,
    role: TimeRole,
    now: UnixNanos,
) -> Result<Option<UnixNanos>, ParamError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    let time = TimeArgument::parse(text, role).map_err(|error| ParamError::unparsable(name, error))?;
    Ok(Some(time.resolve(now)))
}
