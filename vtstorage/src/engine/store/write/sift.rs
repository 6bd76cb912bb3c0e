//! Takes out of batches and messages what is erased, and what comes too late for its day.

use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::HeadBatch;
use common::cluster::ReplicaWrite;
use common::date::Date;
use common::erasure::{Doors, Verdict};
use common::ids::Epoch;
use common::otlp::encode::protobuf;
use common::otlp::write::MessageWriter;
use common::span::Span;
use common::span::repeats::Sameness;
use common::time::UnixNanos;

/// Fast: what is packed here is read once.
const LEVEL: i32 = 1;

/// What the doors say of the rows of a batch.
#[derive(Default)]
pub(crate) struct Sifted {
    /// Rows that cannot stay as they are, ascending; with what is left of those that only lose an attribute
    pub(crate) rows: Vec<(usize, Option<Span>)>,
}

impl Sifted {
    pub(crate) fn of(batch: &SpanBatch, doors: &Doors) -> Result<Self, StorageError> {
        let mut sifted = Self::default();
        if doors.are_open() {
            return Ok(sifted);
        }
        let mut reader = None;
        for (row, _) in (0..).zip(&batch.rows).filter(|(_, row)| doors.may_name(row.hash)) {
            let mut span = reader.get_or_insert_with(|| SpanReader::new(batch)).span(row)?;
            match doors.judge(batch.tenant, &mut span) {
                Verdict::Stays => {}
                Verdict::Changed => sifted.rows.push((row, Some(span))),
                Verdict::Goes => sifted.rows.push((row, None)),
            }
        }
        Ok(sifted)
    }

    /// All that is left of the batch, as a `TracesData` message. By way of that nothing of the other rows is carried along: no text in
    /// the batch's arena, and no resource that only they had.
    pub(super) fn rest(&self, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        let stays = |row: &usize| self.rows.binary_search_by_key(row, |(row, _)| *row).is_err();
        let mut out = MessageWriter::default();
        batch.write_otlp((0..batch.rows.len()).filter(stays).collect(), &mut out)?;
        out.raw(&protobuf(self.rows.iter().filter_map(|(_, span)| span.as_ref())));
        Ok(out.finish())
    }
}

impl StoreInner {
    /// What is left of a batch behind the doors; `None` where that is all of it.
    pub(crate) fn sift(&self, batch: &SpanBatch, doors: &Doors) -> Result<Option<SpanBatch>, StorageError> {
        let rest = self.rest_of(batch, doors)?;
        rest.map(|rest| self.decode(batch.tenant, batch.epoch, rest))
            .transpose()
    }

    /// What is left of a client's batch without spans of closed days; `None` where that is all of it. Receivers have left those out
    /// and said so, unless they run an earlier release, or the day was closed meanwhile.
    pub(super) fn without_closed_days(
        &self,
        head: &HeadBatch,
        sameness: Sameness,
    ) -> Result<Option<SpanBatch>, StorageError> {
        // Copies that nodes give each other are of any day.
        if matches!(sameness, Sameness::Identical) {
            return Ok(None);
        }
        let (batch, first) = (&head.batch, UnixNanos(head.min_start).day());
        let closed_before = self.editions.get().keeping.closed_at(batch.epoch);
        if first >= closed_before {
            return Ok(None);
        }
        // Only a store that is alone can refuse: what a replica refuses comes again as a hint, for ever.
        if batch.epoch == Epoch(0) {
            return Err(StorageError::DayClosed(Date(first)));
        }
        let late = (0..)
            .zip(&batch.rows)
            .filter(|(_, row)| UnixNanos(row.start).day() < closed_before);
        let rows: Vec<_> = late.map(|(row, _)| (row, None)).collect();
        self.counters.closed_arrivals.add(rows.len() as u64);
        self.decode(batch.tenant, batch.epoch, Sifted { rows }.rest(batch)?)
            .map(Some)
    }

    fn rest_of(&self, batch: &SpanBatch, doors: &Doors) -> Result<Option<Vec<u8>>, StorageError> {
        let sifted = Sifted::of(batch, doors)?;
        self.counters.erased_arrivals.add(sifted.rows.len() as u64);
        (!sifted.rows.is_empty()).then(|| sifted.rest(batch)).transpose()
    }

    /// The same of a write for another node. Its parts keep their requests and slots, also where no span is left of them.
    pub(crate) fn sift_write(&self, write: &ReplicaWrite, doors: &Doors) -> Result<Option<ReplicaWrite>, StorageError> {
        if doors.are_open() {
            return Ok(None);
        }
        let sift = |otlp: &[u8]| self.sift_parts(write, otlp, doors);
        match write.compressed {
            true => self.unpacker.read(&write.payload, write.length as usize, sift)?,
            false => sift(&write.payload),
        }
    }

    fn sift_parts(
        &self,
        write: &ReplicaWrite,
        mut otlp: &[u8],
        doors: &Doors,
    ) -> Result<Option<ReplicaWrite>, StorageError> {
        let length =
            |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| StorageError::corrupt("message", "too long"));
        let (mut parts, mut all, mut is_changed) = (write.parts.clone(), Vec::new(), false);
        for part in &mut parts {
            let (here, behind) = otlp
                .split_at_checked(part.bytes as usize)
                .ok_or_else(|| StorageError::corrupt("message", "shorter than its parts"))?;
            otlp = behind;
            let rest = self.rest_of(&self.decode(write.tenant, write.epoch, here)?, doors)?;
            is_changed |= rest.is_some();
            let rest = rest.as_deref().unwrap_or(here);
            part.bytes = length(rest)?;
            all.extend_from_slice(rest);
        }
        if !is_changed {
            return Ok(None);
        }
        let payload = zstd::bulk::compress(&all, LEVEL).map_err(|e| StorageError::Directory(e.to_string()))?;
        Ok(Some(ReplicaWrite {
            tenant: write.tenant,
            epoch: write.epoch,
            parts,
            length: length(&all)?,
            payload: payload.into(),
            compressed: true,
        }))
    }
}
