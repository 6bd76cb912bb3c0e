//! `vtctl export`: writes the spans of whole days to files for other tools. The servers only return spans, one time
//! slice at a time (`slices`). The files are written here (`parquet_file`, `otlp_file`).

mod otlp_file;
mod parquet_file;
pub(crate) mod parquet_remainder;
mod slices;

#[cfg(test)]
pub(crate) use parquet_file::write_row_groups;
pub(crate) use parquet_file::{PARQUET_TENANT_KEY, parquet_schema};

use super::argument_error::ArgumentError;
use super::connection::NodeHttpClient;
use super::escaped_output::print_status;
use super::requests::NodeRequestError;
use super::tenant::TenantRef;
use clap::{Args, ValueEnum};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::wire::ProtobufError;
use common_model::span::Span;
use serde::Serialize;
use slices::DaySliceReader;
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Minimum interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExportArguments {
    /// A UTC day such as 2026-12-20, or an inclusive range such as 2026-12-01..2026-12-20
    #[arg(value_parser = parse_day_range, value_name = "DAY")]
    days: (Date, Date),
    /// File format
    #[arg(long, value_enum, default_value_t)]
    format: ExportFormat,
    /// Output directory
    #[arg(long, default_value = ".", value_name = "FOLDER")]
    out: PathBuf,
    /// Only spans that match this TraceQL filter, such as '{ resource.service.name = "cart" }'
    #[arg(long, value_name = "FILTER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    traceql: Option<String>,
    /// Tenant id such as 1:0, or tenant name. Default: the user's own tenant, or 0:0
    #[arg(long, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Default, Debug)]
enum ExportFormat {
    /// A table with a row for each span, for DuckDB, Spark or pandas
    #[default]
    Parquet,
    /// OTLP/JSON lines with all span data. Each line is a request that any OTLP backend accepts
    Otlp,
}

/// Error that prevents a day from being exported.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("the response is not valid OTLP: {0}")]
    InvalidResponse(#[from] ProtobufError),
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error("{0:?} already exists. Move it, or choose other days or another --out directory")]
    Exists(PathBuf),
    #[error("no span was found, so no file was written. Check the days (UTC), --tenant and --traceql")]
    NoSpans,
}

/// The written files, for the command's output.
#[derive(Serialize, Debug)]
pub(crate) struct ExportSummary {
    files: Vec<ExportedFile>,
}

#[derive(Serialize, Debug)]
struct ExportedFile {
    file: String,
    spans: usize,
    bytes: u64,
}

/// Writer for one of the export formats.
trait SpanFileWriter {
    fn add(&mut self, spans: Vec<Span>) -> io::Result<()>;

    /// Flushes buffered spans and returns the file.
    fn finish(self: Box<Self>) -> io::Result<File>;
}

fn parse_day_range(text: &str) -> Result<(Date, Date), ArgumentError> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    match (first.parse::<Date>()?, last.parse::<Date>()?) {
        (first, last) if first > last => Err(ArgumentError::DayTooLate {
            day: first,
            limit: last,
        }),
        (_, last) if last > slices::LAST_DAY => Err(ArgumentError::DayTooLate {
            day: last,
            limit: slices::LAST_DAY,
        }),
        days => Ok(days),
    }
}

/// Writes a file for each day that has spans.
///
/// # Errors
/// Stops at the first day that fails. The files of earlier days are complete.
pub(crate) async fn run(
    client: &NodeHttpClient,
    addrs: &[String],
    arguments: &ExportArguments,
    tenant: Option<TenantId>,
) -> Result<ExportSummary, ExportCommandError> {
    let days = arguments.days.0.through(arguments.days.1);
    // Check first, because the export may take hours.
    if let Some(path) = days
        .clone()
        .map(|day| arguments.path(tenant, day))
        .find(|path| path.exists())
    {
        return Err(ExportCommandError::Exists(path));
    }
    fs::create_dir_all(&arguments.out).map_err(|error| ExportCommandError::File(arguments.out.clone(), error))?;
    let mut files = Vec::new();
    let mut warnings = BTreeSet::new();
    for day in days {
        let slices = DaySliceReader::new(client, addrs, day, arguments.traceql.as_deref(), &mut warnings);
        files.extend(write_day(slices, arguments.format, tenant, &arguments.path(tenant, day)).await?);
    }
    if files.is_empty() {
        Err(ExportCommandError::NoSpans)
    } else {
        Ok(ExportSummary { files })
    }
}

impl ExportArguments {
    fn path(&self, tenant: Option<TenantId>, day: Date) -> PathBuf {
        let tenant = tenant.map(|id| format!("{}-{}-", id.account(), id.project()));
        let extension = match self.format {
            ExportFormat::Parquet => "parquet",
            ExportFormat::Otlp => "jsonl",
        };
        let name = format!("spans-{}{day}.{extension}", tenant.unwrap_or_default());
        self.out.join(name)
    }
}

/// Writes to a temporary file and renames it when it is complete, so that a partial day is never mistaken for a full
/// one.
async fn write_day(
    slices: DaySliceReader<'_>,
    format: ExportFormat,
    tenant: Option<TenantId>,
    path: &Path,
) -> Result<Option<ExportedFile>, ExportCommandError> {
    let partial = path.with_extension(format!("{}.partial", std::process::id()));
    let file_error = |error| ExportCommandError::File(path.to_owned(), error);
    // Spans may contain data that other users of this host must not read.
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&partial);
    let written = match write_spans(file.map_err(file_error)?, slices, format, tenant, path).await {
        Ok(Some(written)) => fs::rename(&partial, path).map(|()| Some(written)).map_err(file_error),
        other => other,
    };
    if !matches!(written, Ok(Some(_))) {
        let _ = fs::remove_file(&partial);
    }
    written
}

async fn write_spans(
    file: File,
    mut slices: DaySliceReader<'_>,
    format: ExportFormat,
    tenant: Option<TenantId>,
    path: &Path,
) -> Result<Option<ExportedFile>, ExportCommandError> {
    let file_error = |error| ExportCommandError::File(path.to_owned(), error);
    let mut writer: Box<dyn SpanFileWriter> = match format {
        ExportFormat::Parquet => Box::new(parquet_file::ParquetFileWriter::new(file, tenant).map_err(file_error)?),
        ExportFormat::Otlp => Box::new(otlp_file::OtlpFileWriter(file)),
    };
    let mut spans = 0;
    let mut last_progress = Instant::now();
    while let Some(slice) = slices.next().await? {
        spans += slice.len();
        writer.add(slice).map_err(file_error)?;
        if last_progress.elapsed() >= PROGRESS_INTERVAL {
            print_status(&format!("Exported {spans} spans, up to {}", slices.position()));
            last_progress = Instant::now();
        }
    }
    let file = writer.finish().map_err(file_error)?;
    let bytes = file
        .sync_all()
        .and_then(|()| file.metadata())
        .map_err(file_error)?
        .len();
    let file = path.display().to_string();
    Ok((spans > 0).then_some(ExportedFile { file, spans, bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_single_day_or_a_range() {
        assert_eq!(parse_day_range("1970-01-03").unwrap(), (Date(2), Date(2)));
        assert_eq!(parse_day_range("1970-01-03..1970-01-05").unwrap(), (Date(2), Date(4)));
        for wrong in ["1970-01-05..1970-01-03", "1970-01-03..", "yesterday", "9026-12-20"] {
            assert!(parse_day_range(wrong).is_err(), "{wrong}");
        }
    }
}
