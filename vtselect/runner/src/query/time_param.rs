//! Reads the time parameters of vt's own APIs.

use super::ParamError;
use crate::http::UrlParams;
use common_model::time::UnixNanos;
use common_plan::query::scalar::TimeArgument;

/// Parses a parameter as a [`TimeArgument`]. Returns `None` if it is missing or empty.
pub fn parse_time_param(
    params: &UrlParams,
    name: &'static str,
    now: UnixNanos,
) -> Result<Option<UnixNanos>, ParamError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    let time = TimeArgument::parse(text).ok_or_else(|| ParamError::unexpected(name, TimeArgument::FORMS, text))?;
    Ok(Some(time.resolve(now)))
}
