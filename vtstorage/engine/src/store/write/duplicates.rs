//! Replaces the stored records of a span with one, under the same locks and backpressure as any other write.

use super::SpanWriter;
use crate::store::control::background::blocking;
use crate::store::dedup::DuplicateCandidate;
use common_cluster::{Extent, VerificationFindings};
use common_plan::contract::WriteError;
use std::sync::Arc;

/// Number of rows that are looked up at a time. Clients' writes wait meanwhile.
const CANDIDATES_PER_WRITE: usize = 1_024;

impl SpanWriter {
    /// `candidates` must be sorted.
    pub(crate) async fn merge_duplicates(
        self: &Arc<Self>,
        candidates: &[DuplicateCandidate],
        extent: &Extent,
    ) -> Result<VerificationFindings, WriteError> {
        let mut findings = VerificationFindings::default();
        for tenant_candidates in candidates.chunk_by(|a, b| a.tenant == b.tenant) {
            for chunk in tenant_candidates.chunks(CANDIDATES_PER_WRITE) {
                self.admission.ensure_writable()?;
                self.wait_for_head_memory().await?;
                let writer = self.clone();
                let chunk = chunk.to_vec();
                let extent = extent.clone();
                let merged = blocking(move || {
                    writer.deduplicator.activate_epoch_groups()?;
                    // Held until the spans are in a head: see `ErasureControl::tombstones`.
                    let tombstones = writer.admission.erasures().lock_tombstones();
                    let mut found = VerificationFindings::default();
                    let join = || {
                        writer
                            .deduplicator
                            .join_stored(&chunk, &extent, &tombstones, &mut found)
                    };
                    if writer.heads.apply_dedup(join)?.sealed {
                        writer.flushes.signal.raise();
                    }
                    Ok(found)
                });
                findings.add(&merged.await?);
            }
        }
        Ok(findings)
    }
}
