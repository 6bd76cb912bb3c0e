//! The state of a running import, and its messages to the user.

use super::ImportCommandError;
use super::checkpoint::{ImportCheckpoint, ImportCounts, InputProgress};
use super::uploader::SpanUploader;
use crate::escaped_output::{escape_line, print_status};
use common_model::otlp::IgnoredFields;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_trace_file::ParsedSpans;
use std::fmt::Display;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Minimum interval between progress messages.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of warnings that are printed, and separately of rejections. Both tend to repeat in every request.
const MAX_MESSAGES: u32 = 20;

pub(super) struct ImportSession<'a> {
    pub(super) uploader: SpanUploader<'a>,
    pub(super) checkpoint: ImportCheckpoint,
    /// The start times of the spans to import.
    pub(super) range: Range<UnixNanos>,
    last_progress: Instant,
    warnings: u32,
    rejections: u32,
    /// The ignored fields that have been reported. Each is shown once, regardless of `MAX_MESSAGES`.
    ignored: IgnoredFields,
}

impl<'a> ImportSession<'a> {
    pub(super) fn new(uploader: SpanUploader<'a>, checkpoint: ImportCheckpoint, range: Range<UnixNanos>) -> Self {
        Self {
            uploader,
            checkpoint,
            range,
            last_progress: Instant::now(),
            warnings: 0,
            rejections: 0,
            ignored: IgnoredFields::default(),
        }
    }

    /// Counts and reports the spans that cannot be read, and returns the others.
    pub(super) fn unpack(&mut self, parsed: ParsedSpans, origin: &dyn Display, counts: &mut ImportCounts) -> Vec<Span> {
        counts.rejected += parsed.unreadable;
        if parsed.unreadable > 0 {
            print_limited(
                &mut self.rejections,
                &format!("{origin}: rejected: {}", parsed.warnings),
            );
        } else if !parsed.warnings.is_empty() {
            print_limited(&mut self.warnings, &format!("{origin}: warning: {}", parsed.warnings));
        }
        let ignored = self.ignored.merge(parsed.ignored);
        if !ignored.is_empty() {
            print(&format!("{origin}: warning: {ignored}"));
        }
        parsed.spans
    }

    /// Removes and counts the spans outside the time range.
    pub(super) fn retain_in_range(&self, spans: &mut Vec<Span>, counts: &mut ImportCounts) {
        let before = spans.len();
        spans.retain(|span| self.range.contains(&span.start));
        counts.skipped += (before - spans.len()) as u64;
    }

    /// Sends spans, and reports the ones that the node rejects.
    pub(super) async fn upload(
        &mut self,
        spans: &[Span],
        origin: &dyn Display,
        counts: &mut ImportCounts,
    ) -> Result<(), ImportCommandError> {
        let report = self.uploader.upload(spans).await?;
        counts.accepted += (spans.len() as u64).saturating_sub(report.rejected);
        counts.rejected += report.rejected;
        for message in report.rejections {
            print_limited(&mut self.rejections, &format!("{origin}: rejected: {message}"));
        }
        for message in report.warnings {
            print_limited(&mut self.warnings, &format!("{origin}: warning: {message}"));
        }
        Ok(())
    }

    /// Records that everything up to `progress` is stored. `position` describes that point to the user.
    pub(super) fn commit(
        &mut self,
        key: &str,
        progress: &InputProgress,
        position: &dyn Display,
    ) -> Result<(), ImportCommandError> {
        self.checkpoint.record(key, progress)?;
        if self.last_progress.elapsed() >= PROGRESS_INTERVAL {
            let ImportCounts { accepted, rejected, .. } = self.checkpoint.totals();
            print(&format!(
                "Imported {accepted} spans, {rejected} rejected. At {position}"
            ));
            self.last_progress = Instant::now();
        }
        Ok(())
    }
}

/// Counts and prints an error after which spans may be missing. These are never suppressed, because each one says what
/// to import again.
pub(super) fn report_error(counts: &mut ImportCounts, origin: &dyn Display, error: &dyn Display) {
    counts.errors += 1;
    print(&format!("{origin}: {error}"));
}

fn print_limited(printed: &mut u32, message: &str) {
    *printed = printed.saturating_add(1);
    if *printed <= MAX_MESSAGES {
        print(message);
    } else if *printed == MAX_MESSAGES + 1 {
        print("Further messages of this kind are not shown.");
    }
}

/// Prints a line to stderr. Messages quote files and other servers, which must not control the terminal.
pub(super) fn print(message: &str) {
    print_status(&escape_line(message));
}
