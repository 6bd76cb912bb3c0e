//! `vtctl export`: writes the spans of days to files that other programs read. The servers only hand out spans, piece by piece
//! (`pieces`); the files are made here (`parquet_file`, `otlp_file`).

mod otlp_file;
mod parquet_file;
mod pieces;

use super::ask::AskError;
use super::connection::Caller;
use super::tenant::TenantRef;
use clap::{Args, ValueEnum};
use common::date::Date;
use common::ids::TenantId;
use common::otlp::wire::WireError;
use common::span::Span;
use pieces::Pieces;
use serde::Serialize;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Between two lines of progress.
const QUIET: Duration = Duration::from_secs(10);

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExportArguments {
    /// A UTC day such as 2026-12-20, or an inclusive range such as 2026-12-01..2026-12-20
    #[arg(value_parser = days, value_name = "DAY")]
    days: (Date, Date),
    /// File format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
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
enum Format {
    /// A table with a row for each span, for DuckDB, Spark or pandas
    #[default]
    Parquet,
    /// OTLP/JSON lines with all span data. Each line is a request that any OTLP backend accepts
    Otlp,
}

/// Why a day has no file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("{0}. This command needs a vtselect or vtsingle of a release that supports export")]
    WrongNode(AskError),
    #[error("the response is not valid OTLP: {0}")]
    Answer(#[from] WireError),
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error("{0:?} already exists. Move it, or choose other days or another --out directory")]
    Exists(PathBuf),
    #[error("no span was found, so no file was written. Check the days (UTC), --tenant and --traceql")]
    Nothing,
}

/// What was written, to be shown.
#[derive(Serialize, Debug)]
pub(crate) struct Exported {
    files: Vec<DayFile>,
}

#[derive(Serialize, Debug)]
struct DayFile {
    file: String,
    spans: usize,
    bytes: u64,
}

/// A file in one of the formats.
trait SpanFile {
    fn add(&mut self, spans: Vec<Span>) -> io::Result<()>;

    /// Writes what is left, and gives the file back.
    fn finish(self: Box<Self>) -> io::Result<File>;
}

fn days(text: &str) -> Result<(Date, Date), String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let day = |text: &str| text.parse::<Date>().map_err(|error| error.to_string());
    match (day(first)?, day(last)?) {
        (first, last) if first > last => Err(format!("{first} is after {last}")),
        (_, last) if last > pieces::LAST_DAY => Err(format!("{last} is after {}", pieces::LAST_DAY)),
        days => Ok(days),
    }
}

/// Writes a file for each day that has spans.
///
/// # Errors
/// At the first day that fails. The files of the days before it are whole.
pub(crate) async fn run(
    caller: &Caller,
    addrs: &[String],
    wanted: &ExportArguments,
    tenant: Option<TenantId>,
) -> Result<Exported, ExportError> {
    let days = (wanted.days.0.0..=wanted.days.1.0).map(Date);
    // Before hours of work.
    if let Some(path) = days
        .clone()
        .map(|day| wanted.path(tenant, day))
        .find(|path| path.exists())
    {
        return Err(ExportError::Exists(path));
    }
    fs::create_dir_all(&wanted.out).map_err(|error| ExportError::File(wanted.out.clone(), error))?;
    let mut files = Vec::new();
    for day in days {
        let pieces = Pieces::new(caller, addrs, day, wanted.traceql.as_deref());
        files.extend(write_day(pieces, wanted.format, &wanted.path(tenant, day)).await?);
    }
    match files.is_empty() {
        true => Err(ExportError::Nothing),
        false => Ok(Exported { files }),
    }
}

impl ExportArguments {
    fn path(&self, tenant: Option<TenantId>, day: Date) -> PathBuf {
        let tenant = tenant.map(|id| format!("{}-{}-", id.account(), id.project()));
        let ending = match self.format {
            Format::Parquet => "parquet",
            Format::Otlp => "jsonl",
        };
        let name = format!("spans-{}{day}.{ending}", tenant.unwrap_or_default());
        self.out.join(name)
    }
}

/// The file gets its name when it is whole, so that half a day is never taken for one.
async fn write_day(pieces: Pieces<'_>, format: Format, path: &Path) -> Result<Option<DayFile>, ExportError> {
    let partial = path.with_extension(format!("{}.partial", std::process::id()));
    let named = |error| ExportError::File(path.to_owned(), error);
    // Spans can hold what is not for everybody on this host.
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&partial);
    let written = match fill(file.map_err(named)?, pieces, format, path).await {
        Ok(Some(written)) => fs::rename(&partial, path).map(|()| Some(written)).map_err(named),
        none => none,
    };
    if !matches!(written, Ok(Some(_))) {
        let _ = fs::remove_file(&partial);
    }
    written
}

async fn fill(file: File, mut pieces: Pieces<'_>, format: Format, path: &Path) -> Result<Option<DayFile>, ExportError> {
    let named = |error| ExportError::File(path.to_owned(), error);
    let mut writer: Box<dyn SpanFile> = match format {
        Format::Parquet => Box::new(parquet_file::ParquetFile::new(file).map_err(named)?),
        Format::Otlp => Box::new(otlp_file::OtlpFile(file)),
    };
    let (mut spans, mut said) = (0, Instant::now());
    while let Some(piece) = pieces.next().await? {
        spans += piece.len();
        writer.add(piece).map_err(named)?;
        if said.elapsed() >= QUIET {
            // The export goes on whether anybody reads this or not.
            let _ = writeln!(io::stderr(), "Exported {spans} spans, up to {}", pieces.reached());
            said = Instant::now();
        }
    }
    let file = writer.finish().map_err(named)?;
    let bytes = file.sync_all().and_then(|()| file.metadata()).map_err(named)?.len();
    let file = path.display().to_string();
    Ok((spans > 0).then_some(DayFile { file, spans, bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_one_or_a_range() {
        assert_eq!(days("1970-01-03"), Ok((Date(2), Date(2))));
        assert_eq!(days("1970-01-03..1970-01-05"), Ok((Date(2), Date(4))));
        for wrong in ["1970-01-05..1970-01-03", "1970-01-03..", "yesterday", "9026-12-20"] {
            assert!(days(wrong).is_err(), "{wrong}");
        }
    }
}
