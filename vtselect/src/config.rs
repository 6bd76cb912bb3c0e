//! Command-line flags of the query layer.

use crate::notifier::NotifierConfig;
use crate::prometheus::remote_write::RemoteWriteConfig;
use crate::ui::UiConfig;
use clap::{Args, Command};
use common_base::config::{ByteSize, ListenAddr, Period};
use common_base::memory::MemoryBudget;
use common_model::span::sampling::{DEFAULT_MAX_SAMPLING_WEIGHT, SamplingRules, SamplingSettings, SamplingSource};
use common_model::span::weight::MAX_WEIGHT;
use common_server::http::{CorsPolicy, OriginPattern};
use std::path::PathBuf;
use std::time::Duration;
use vtselect_genai::PricesConfig;
use vtselect_runner::query::{AllowPartial, GigabytePrice, PRICE_FLAG, QueryRunnerOptions};

/// Limits and options for serving queries.
#[derive(Args, Clone, PartialEq, Debug)]
pub struct SelectConfig {
    /// Maximum number of traces that one search may request. A search with a larger limit is rejected
    #[arg(long = "search.maxTraces", default_value_t = 10_000)]
    pub search_max_traces: usize,

    /// Maximum number of spans that are returned of one trace. Of a trace that has more, or does not fit into
    /// --search.maxMemoryPerQuery, the upper levels, errors and slowest spans are returned with a warning. LogsQL and export
    /// always return all spans
    #[arg(long = "search.maxSpansPerTrace", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub search_max_spans_per_trace: u32,

    /// Maximum number of links from message consumers to producers that a service graph query follows. Above this, the query
    /// samples the traces of the busiest services and estimates their values. The graphs of Jaeger and Zipkin cannot show that, so they
    /// follow all links that fit into memory
    #[arg(long = "search.maxLinks", default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub search_max_links: u64,

    /// Maximum number of distinct span names in the result of a PromQL query. Less frequent names are combined as
    /// span_name="(other)", and the response has a warning. 0: no limit
    #[arg(long = "search.maxSpanNames", default_value_t = 1_000)]
    pub search_max_span_names: usize,

    /// Count each stored span once in span metrics, the service graph, anomaly detection and the web UI. By default, a span that
    /// records its sampling rate counts as the number of spans that it represents
    #[arg(long = "search.ignoreSampling")]
    pub search_ignore_sampling: bool,

    /// Where spans record their sampling rate, separated by commas. The first source with a valid value applies:
    /// one-in:ATTRIBUTE, probability:ATTRIBUTE, percent:ATTRIBUTE, tracestate, tracestate-unchecked, tracestate-p,
    /// tracestate-elastic or jaeger. ignore:SOURCE turns off the warning about a source.
    /// After a change, all rollups are rebuilt in the background
    #[arg(
        long = "search.samplingSources",
        value_delimiter = ',',
        default_value = "one-in:SampleRate,tracestate"
    )]
    pub search_sampling_sources: Vec<SamplingSource>,

    /// Maximum number of spans that one sampled span may represent. A span that claims more counts once, and the response
    /// has a warning
    #[arg(long = "search.maxSamplingWeight", default_value_t = DEFAULT_MAX_SAMPLING_WEIGHT, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_WEIGHT)))]
    pub search_max_sampling_weight: u32,

    /// Maximum duration of a query. A query that runs longer is cancelled and fails with status 503
    #[arg(long = "search.maxQueryDuration", default_value = "30s", value_parser = Period::parse_seconds)]
    pub search_max_query_duration: Period,

    /// Maximum number of concurrent queries. Further queries wait in a queue. Queries that run longer than 2 seconds are counted
    /// separately, with the same limit. 0: 32 per CPU, but at least 512
    #[arg(long = "search.maxConcurrentRequests", default_value_t = 0)]
    pub search_max_concurrent_requests: usize,

    /// Maximum time that a query may wait in the queue. After that, it is rejected with status 429, or 503 on the LogsQL and PromQL
    /// endpoints
    #[arg(long = "search.maxQueueDuration", default_value = "10s", value_parser = Period::parse_seconds)]
    pub search_max_queue_duration: Period,

    /// Maximum memory for one query. A query that needs more fails with status 422. Unless --search.maxMemory is set, one query
    /// gets at most half of the total query memory
    #[arg(long = "search.maxMemoryPerQuery", default_value = "512MiB")]
    pub search_max_memory_per_query: ByteSize,

    /// Maximum total memory for all queries. When it runs low, large queries wait for the oldest one. 0: --search.maxMemoryPerQuery
    /// times the number of CPUs (at least 4, at most 16), but no more than the queries' share of --memory.allowedBytes
    #[arg(long = "search.maxMemory", default_value = "0")]
    pub search_max_memory: ByteSize,

    /// Which queries may return partial results while storage nodes or the bucket cannot be read: none, only traces and
    /// lists whose client displays the warning, or all, including counts and graphs (false and true mean none and all). Others fail with status 502.
    /// A request can override this with allow_partial_response=1 or 0
    #[arg(long = "search.allowPartialResponse", default_value = "traces")]
    pub search_allow_partial_response: AllowPartial,

    /// Log queries that take longer than this. 0: log none
    #[arg(long = "search.logSlowQueryDuration", default_value = "5s", value_parser = Period::parse_seconds)]
    pub search_log_slow_query_duration: Period,

    /// Maximum total number of traces and spans in all active erasure requests. Each uses about 200 bytes of memory on every
    /// storage node. A request that exceeds the limit is rejected with status 422
    #[arg(long = "erase.maxEntries", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=4_000_000))]
    pub erase_max_entries: u32,

    /// Additional address that serves the Jaeger API at Jaeger's own paths (/api/... over HTTP, and its gRPC services), such as
    /// :16686. Default: none. The API is always available under /select/jaeger
    #[arg(long = "jaeger.listenAddr", default_value = "", value_name = "ADDR")]
    pub jaeger_listen_addr: ListenAddr,

    /// Maximum clock skew adjustment of span timestamps in the Jaeger API. 0: no adjustment, only a warning in the trace
    #[arg(long = "jaeger.maxClockSkewAdjust", default_value = "0s", value_parser = Period::parse_seconds)]
    pub jaeger_max_clock_skew_adjust: Period,

    /// Reject all cross-origin browser requests to the query APIs. Without this flag, all origins are allowed if --auth.config
    /// defines users, because requests then need credentials; otherwise only the origins in --http.corsOrigins are allowed
    #[arg(long = "http.disableCORS")]
    pub http_disable_cors: bool,

    /// Monthly price of one gigabyte (10⁹ bytes) of disk storage, such as 0.08. If set, usage reports also show costs
    #[arg(long = PRICE_FLAG, value_name = "NUMBER")]
    pub usage_gigabyte_price: Option<GigabytePrice>,

    /// Monthly price of one gigabyte in object storage (--bucket.url), such as 0.023. If set, the cost of partitions in object
    /// storage is also shown
    #[arg(long = "usage.bucketGigabytePrice", value_name = "NUMBER")]
    pub usage_bucket_gigabyte_price: Option<GigabytePrice>,

    /// Approximate number of spans of a partition that `vtctl downsampling try` reads. For larger partitions, its results are
    /// estimates
    #[arg(long = "retention.trialSpans", help_heading = "Tuning", default_value = "3000000", value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1_000..))]
    pub retention_trial_spans: u64,

    /// Currency label shown for --usage.gigabytePrice
    #[arg(long = "usage.currency", default_value = "USD", value_name = "TEXT")]
    pub usage_currency: String,

    /// Disable the Model Context Protocol (MCP) server at /select/mcp and /select/tempo/api/mcp, which lets AI assistants query
    /// spans with the select permission
    #[arg(long = "mcp.disable")]
    pub mcp_disable: bool,

    /// TOML file that lists other deployments, which queries then also read, and the archive. With it, a vtselect needs no
    /// --storageNode
    #[arg(long = "federation.config", value_name = "FILE")]
    pub federation_config: Option<PathBuf>,

    /// Not a flag: the budget of the whole process.
    #[arg(skip)]
    pub memory_budget: MemoryBudget,

    #[command(flatten)]
    pub prices: PricesConfig,

    #[command(flatten)]
    pub remote_write: RemoteWriteConfig,

    #[command(flatten)]
    pub notifier: NotifierConfig,

    #[command(flatten)]
    pub ui: UiConfig,
}

impl SelectConfig {
    /// Returns the options for the runner that all query APIs share.
    pub fn runner_options(&self) -> QueryRunnerOptions {
        QueryRunnerOptions {
            max_concurrent: self.concurrent_requests(),
            max_queue_duration: self.search_max_queue_duration.into(),
            max_duration: self.max_query_duration(),
            slow_query_threshold: self.search_log_slow_query_duration.into(),
            max_memory: self.search_max_memory.as_usize(),
            max_memory_per_query: self.search_max_memory_per_query.as_usize(),
            memory_budget: self.memory_budget,
            max_links: self.search_max_links,
            max_spans_per_trace: self.search_max_spans_per_trace as usize,
            ignores_sampling: self.search_ignore_sampling,
            sampling_rules: SamplingRules::new(SamplingSettings::new(
                self.search_sampling_sources.clone(),
                self.search_max_sampling_weight,
            )),
            allow_partial: self.search_allow_partial_response,
            gigabyte_price: self.usage_gigabyte_price,
        }
    }

    /// Returns `--search.maxConcurrentRequests`, or a default based on the number of CPUs if it is 0.
    fn concurrent_requests(&self) -> usize {
        match self.search_max_concurrent_requests {
            0 => (32 * std::thread::available_parallelism().map_or(2, usize::from)).max(512),
            limit => limit,
        }
    }

    /// Returns the CORS policy of the query APIs. If users are configured, requests need credentials, so all origins
    /// are allowed. Otherwise only the origins in `sites` are allowed, because any other site could read all data that
    /// its visitors can reach.
    pub fn cross_origin(&self, has_users: bool, sites: &[OriginPattern]) -> CorsPolicy {
        const QUERY_PATH_PREFIXES: &[&str] = &["/select", "/jaeger"];
        match (self.http_disable_cors, has_users) {
            (true, _) => CorsPolicy::default(),
            (false, true) => CorsPolicy::allow_any_reader(QUERY_PATH_PREFIXES),
            (false, false) => CorsPolicy::allow_readers(QUERY_PATH_PREFIXES, sites),
        }
    }

    /// Returns `--search.maxQueryDuration`.
    pub fn max_query_duration(&self) -> Duration {
        self.search_max_query_duration.into()
    }
}

impl Default for SelectConfig {
    fn default() -> Self {
        flag_defaults()
    }
}

/// Returns the flags of an empty command line.
pub(crate) fn flag_defaults<T: Args>() -> T {
    let matches = T::augment_args(Command::new("vtselect")).get_matches_from(["vtselect"]);
    T::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_default_to_the_sampling_settings_of_rollups() {
        let rules = SelectConfig::default().runner_options().sampling_rules;
        assert_eq!(*rules.settings(), SamplingSettings::default());
    }
}
