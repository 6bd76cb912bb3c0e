//! The flags of `vtctl import`.

use crate::argument_error::ArgumentError;
use crate::tenant::TenantRef;
use clap::{ArgGroup, Args};
use common_base::config::ByteSize;
use common_plan::query::scalar::{TimeArgument, TimeRole};
use reqwest::Url;
use std::path::PathBuf;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
#[command(group(ArgGroup::new("input").required(true).args(["files", "jaeger", "tempo", "victoriatraces"])))]
pub(crate) struct ImportArguments {
    /// Trace files, or directories of them
    #[arg(value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,
    /// Import from the Jaeger whose UI is at this URL, such as http://jaeger:16686
    #[arg(long, value_name = "URL", value_parser = parse_url, requires = "start", verbatim_doc_comment)]
    pub(super) jaeger: Option<Url>,
    /// Import from the Tempo query frontend at this URL, such as http://tempo:3200
    #[arg(long, value_name = "URL", value_parser = parse_url, requires = "start", verbatim_doc_comment)]
    pub(super) tempo: Option<Url>,
    /// Import from the VictoriaTraces at this URL, such as http://victoria-traces:10428
    #[arg(long, value_name = "URL", value_parser = parse_url, requires = "start", verbatim_doc_comment)]
    pub(super) victoriatraces: Option<Url>,
    /// Only spans from this time on: 2026-12-01, 2026-12-01T08:00:00Z, Unix seconds, or now-7d. Required with a URL
    #[arg(long, value_name = "TIME", value_parser = |text: &str| TimeArgument::parse(text, TimeRole::Start))]
    pub(super) start: Option<TimeArgument>,
    /// Only spans before this time. A date means its first moment in UTC. Default with a URL: now
    #[arg(long, value_name = "TIME", value_parser = |text: &str| TimeArgument::parse(text, TimeRole::Exact))]
    pub(super) end: Option<TimeArgument>,
    /// Import only into this tenant: an id such as 1:0, or a name. It is also the source's tenant, unless --sourceHeader
    /// names one. Default: the same as in the source, or else the user's own tenant or 0:0
    #[arg(long, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
    /// Save the progress in this file, and resume from it if it exists. It is deleted when the import has finished
    #[arg(long, value_name = "FILE")]
    pub(super) checkpoint: Option<PathBuf>,
    /// Maximum size of a JSON document, a protobuf message or a response, after decompression
    #[arg(long = "maxRecordSize", value_name = "SIZE", default_value = "256MiB")]
    pub(super) max_record_size: ByteSize,
    /// A header for requests to the URL, such as 'X-Scope-OrgID: shop', or @FILE with one header per line. Can be
    /// repeated
    #[arg(long = "sourceHeader", value_name = "HEADER", conflicts_with = "files")]
    pub(super) source_headers: Vec<String>,
    /// PEM file with the CA certificates for verifying the URL. Default: the system's trusted CAs
    #[arg(long = "sourceCAFile", value_name = "FILE", conflicts_with = "files")]
    pub(super) source_ca_file: Option<PathBuf>,
    /// Number of results to request in each search at the URL
    #[arg(
        long = "searchLimit",
        value_name = "N",
        default_value_t = 1_000,
        conflicts_with = "files"
    )]
    #[arg(value_parser = clap::value_parser!(u32).range(2..))]
    pub(super) search_limit: u32,
}

fn parse_url(text: &str) -> Result<Url, ArgumentError> {
    let url = Url::parse(text).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https") && url.query().is_none())
        .ok_or(ArgumentError::UnknownForm(
            "a URL that begins with http:// or https:// and has no parameters",
        ))
}
