//! The spans of a day, in pieces of time that fit into memory here and on the server. A piece that fails is asked for again, so a node's
//! restart does not cost the export.

use super::ExportError;
use crate::ask::{self, AskError, escaped};
use crate::connection::Caller;
use common::date::Date;
use common::otlp::decode;
use common::query::scalar::format_rfc3339;
use common::span::Span;
use common::time::NANOS_PER_DAY;
use hyper::Method;
use hyper::body::Bytes;
use std::time::Duration;

/// Later ones end after the last time that can be written.
pub(super) const LAST_DAY: Date = Date((i64::MAX.cast_unsigned() / NANOS_PER_DAY) as u32 - 1);

/// Of OTLP. Decoded, a piece takes some times as much.
const PIECE_BYTES: usize = 32 << 20;
/// Longer than the server lets a query take, as a rule: then it says why itself.
const PATIENCE: Duration = Duration::from_secs(600);
/// So often in a row a piece may fail for a reason that passes, with a second more of rest each time.
const ATTEMPTS: u32 = 10;

pub(super) struct Pieces<'a> {
    caller: &'a Caller,
    addrs: &'a [String],
    /// As a parameter
    filter: String,
    start: u64,
    end: u64,
    /// How many nanoseconds are asked for next
    length: u64,
    /// A node has answered: so its address is right
    is_reached: bool,
}

impl<'a> Pieces<'a> {
    pub(super) fn new(caller: &'a Caller, addrs: &'a [String], day: Date, filter: Option<&str>) -> Self {
        let start = u64::from(day.0) * NANOS_PER_DAY;
        Self {
            caller,
            addrs,
            filter: filter.map(|text| format!("&q={}", escaped(text))).unwrap_or_default(),
            start,
            end: start + NANOS_PER_DAY,
            length: NANOS_PER_DAY,
            is_reached: false,
        }
    }

    /// Up to when spans were given.
    pub(super) fn reached(&self) -> String {
        format_rfc3339(self.start.cast_signed())
    }

    /// None at the end of the day.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Span>>, ExportError> {
        let mut failures = 0;
        while self.start < self.end {
            self.length = self.length.min(self.end - self.start);
            match self.ask().await {
                Ok(message) => {
                    self.start += self.length;
                    if message.len() < PIECE_BYTES / 3 {
                        self.length *= 2;
                    }
                    return Ok(Some(decode::spans(&message)?));
                }
                Err(AskError::Refused { status: 422, .. }) if self.length > 1 => self.length = self.length.div_ceil(4),
                Err(error @ AskError::Refused { status: 404, .. }) => return Err(ExportError::WrongNode(error)),
                Err(error) if self.may_pass(&error) && failures < ATTEMPTS => {
                    failures += 1;
                    // It may have been the query's time limit.
                    self.length = self.length.div_ceil(2);
                    tokio::time::sleep(Duration::from_secs(failures.into())).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    fn may_pass(&self, error: &AskError) -> bool {
        match error {
            AskError::Refused { status, .. } => matches!(status, 429 | 502..=504),
            _ => self.is_reached,
        }
    }

    /// Of the first node that answers.
    async fn ask(&mut self) -> Result<Bytes, AskError> {
        let [start, end] = [self.start, self.start + self.length].map(|at| escaped(&format_rfc3339(at.cast_signed())));
        let path = format!(
            "/select/export?start={start}&end={end}&max_bytes={PIECE_BYTES}{}",
            self.filter
        );
        let mut answer = Err(AskError::NoAddress);
        for addr in self.addrs {
            answer = ask::bytes_of(self.caller, addr, Method::GET, &path, "", PATIENCE).await;
            if matches!(answer, Ok(_) | Err(AskError::Refused { .. })) {
                self.is_reached = true;
                break;
            }
        }
        answer
    }
}
