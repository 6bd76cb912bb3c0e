//! The flags for rollups.

use common_base::config::Period;
use common_plan::query::Column;

/// Flags for rollups, the precomputed span metrics.
#[derive(Clone, Debug, clap::Args)]
pub struct RollupConfig {
    /// Do not precompute span metrics and the service graph, and delete the existing rollups. Queries then read all
    /// spans in their time range
    #[arg(long = "rollups.disable")]
    pub rollups_disable: bool,

    /// Attributes that queries can filter and group by and still use rollups, in addition to service, span name, kind
    /// and status. Separated by commas, such as resource.deployment.environment.name,span.http.route. After a change,
    /// all rollups are rebuilt in the background
    #[arg(long = "rollups.dimensions", value_delimiter = ',', value_parser = parse_dimension)]
    pub rollups_dimensions: Vec<Column>,

    /// Maximum number of combinations of service, span name, kind, status and the other dimensions in one rollup.
    /// Queries read the spans of blocks that have more
    #[arg(long = "rollups.maxSeries", default_value_t = 20_000)]
    pub rollups_max_series: usize,

    /// A tenant's partition gets rollups once this node stores this many of its spans. Smaller ones are fast to read
    #[arg(long = "rollups.minSpans", default_value_t = 100_000)]
    pub rollups_min_spans: u64,

    /// How long a block must stay unchanged before it is added to a rollup. New blocks are often merged or receive
    /// duplicates, which would invalidate the rollup
    #[arg(long = "rollups.delay", default_value = "30s")]
    pub rollups_delay: Period,
}

#[derive(Debug, thiserror::Error)]
#[error("expected resource.KEY or span.KEY, such as span.http.route, got {0:?}")]
struct InvalidDimension(String);

fn parse_dimension(text: &str) -> Result<Column, InvalidDimension> {
    match text.trim().split_once('.').filter(|(_, key)| !key.is_empty()) {
        Some(("resource", key)) => Ok(Column::resource(key)),
        Some(("span", key)) => Ok(Column::span(key)),
        _ => Err(InvalidDimension(text.to_owned())),
    }
}
