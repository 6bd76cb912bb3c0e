//! Numbers over time in pieces of the range, the newest first: for clients that show what there is while the rest is computed.
//!
//! Grafana keeps the first number that it gets for a time. So a number is sent once it is final, and only one function by itself
//! comes in pieces: what ranks, filters and arithmetic make of an interval depends on series that only later pieces may show.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::message::QueryRangeResponse;
use super::super::request::Call;
use super::super::response::Progress;
use super::super::segments;
use super::super::session::TempoSession;
use super::super::traceql::ast::{Function, Metrics};
use super::Intervals;
use super::answer::{Answered, begin, computed};
use super::request::{QueryKind, Request};
use super::series::{Label, Series, keep_largest, total};
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::ScanStats;
use std::collections::{BTreeMap, BTreeSet};

/// The first piece is an eighth of the range. More would read more blocks twice.
const PIECES: usize = 4;

/// A piece has so many times the series that are wanted, so that those of earlier pieces are among them where they are small here.
const SPARE: usize = 4;

/// A query over time at work.
pub(in super::super) struct InPieces {
    session: TempoSession,
    tenant: TenantId,
    request: Request,
    /// What is still to be computed, the next piece last
    pieces: Vec<Intervals>,
    sent: Sent,
}

/// What the pieces so far had.
struct Sent {
    series: BTreeSet<Vec<Label>>,
    /// How many series there may be in all, where there are several pieces
    most: Option<usize>,
    /// Series were left out
    is_cut: bool,
    /// From the start of the last piece to the end of all
    intervals: Option<Intervals>,
    /// What a series has where it has no spans
    blank: f64,
    progress: Progress,
}

impl InPieces {
    pub(in super::super) async fn begin(api: &TempoApi, call: &Call) -> Result<Self, ApiError> {
        let (request, session) = begin(api, call, QueryKind::Range).await?;
        let (pieces, blank) = match &request.metrics {
            Metrics::Of { function, .. } => match function {
                Function::Compare(..) => (1, f64::NAN),
                Function::OverTime(..) => (PIECES, f64::NAN),
                _ => (PIECES, 0.0),
            },
            _ => (1, f64::NAN),
        };
        let pieces = request.intervals.in_halves(pieces);
        let sent = Sent {
            series: BTreeSet::new(),
            most: (pieces.len() > 1).then_some(request.max_series),
            is_cut: false,
            intervals: None,
            blank,
            progress: Progress {
                done: 0,
                parts: pieces.len() as u32,
                ..Progress::whole(ScanStats::default(), false)
            },
        };
        Ok(Self {
            session,
            tenant: call.tenant,
            request,
            pieces,
            sent,
        })
    }

    /// The messages of the next piece, and what is left to do; `None` at the end.
    pub(in super::super) async fn next(mut self) -> Result<Option<(Vec<QueryRangeResponse>, Self)>, ApiError> {
        let Some(intervals) = self.pieces.pop() else {
            self.session.end();
            return Ok(None);
        };
        let exemplars = self.request.max_exemplars * intervals.len();
        let request = Request {
            intervals,
            max_series: self
                .sent
                .most
                .map_or(self.request.max_series, |most| most.saturating_mul(SPARE)),
            max_exemplars: exemplars.div_ceil(self.request.intervals.len().max(1)),
            ..self.request.clone()
        };
        let mut sent = self.sent;
        let make = move |answered| Ok((sent.messages(answered)?, sent));
        let (messages, sent) = computed(&self.session, self.tenant, request, make).await?;
        Ok(Some((messages, Self { sent, ..self })))
    }
}

impl Sent {
    /// What a piece adds, with the blanks that one answer would have: series of earlier pieces have them in this one, and new ones in
    /// those.
    fn messages(&mut self, mut piece: Answered) -> Result<Vec<QueryRangeResponse>, QueryError> {
        let (own, later) = (piece.intervals.len(), self.intervals.map_or(0, |later| later.len()));
        let found = std::mem::take(&mut piece.series).into_iter();
        let (known, mut new): (Vec<Series>, Vec<Series>) = found.partition(|of| self.series.contains(&of.labels));
        let mut known: BTreeMap<Vec<Label>, Series> = known.into_iter().map(|of| (of.labels.clone(), of)).collect();
        // What was left out may have had spans.
        let missing = if piece.is_cut { f64::NAN } else { self.blank };
        for labels in &self.series {
            let blank = || Series::new(labels.clone(), vec![missing; own]);
            piece.series.push(known.remove(labels).unwrap_or_else(blank));
        }
        let room = self
            .most
            .map_or(usize::MAX, |most| most.saturating_sub(self.series.len()));
        self.is_cut |= piece.is_cut || new.len() > room;
        if new.len() > room {
            keep_largest(&mut new, room, |series| total(series.values.iter().copied()));
        }
        for mut series in new {
            series.values.resize(own + later, self.blank);
            self.series.insert(series.labels.clone());
            piece.series.push(series);
        }
        piece.series.retain(|series| !series.is_empty());
        piece.intervals = self
            .intervals
            .map_or(piece.intervals, |later| piece.intervals.followed_by(later));
        piece.is_cut = self.is_cut;
        self.intervals = Some(piece.intervals);
        self.progress.stats.add(&piece.stats);
        self.progress.done += 1;
        self.progress.partial = piece.partial;
        Ok(segments::of_series(QueryRangeResponse {
            metrics: Some(self.progress.into()),
            ..piece.into_range()?
        }))
    }
}
