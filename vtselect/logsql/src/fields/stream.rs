//! Log streams. A stream consists of the spans with the same service and span name.

use common_model::ids::TenantId;
use common_plan::query::Column;
use hashbrown::HashMap;
use prost::encoding::encode_varint;
use xxhash_rust::xxh64::{Xxh64, xxh64};

use super::LogsqlField;
use crate::ast::LogStreamId;
use crate::exec::ArcStr;
use crate::quote::AlwaysQuoted;

const NAME: &str = "name";
/// The field that holds the service name.
pub(super) const SERVICE: &str = "resource_attr:service.name";
/// Suffix appended to the labels to compute the second half of the hash.
const SECOND_HASH_SUFFIX: &[u8] = b"magic!";

/// The label values of a stream. A value is empty if the span lacks that field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamLabels<'a> {
    pub service: &'a str,
    pub name: &'a str,
}

impl StreamLabels<'_> {
    /// Returns the column that a stream selector tests for `label`. In VictoriaTraces, senders can make any field a
    /// label, so a selector accepts every field that is a column.
    pub fn label_column(label: &str) -> Option<Column> {
        LogsqlField::resolve(label).column().cloned()
    }

    /// True if a stream selector tests `label` as a field of the row, because `_stream` does not contain it.
    pub fn is_further_label(label: &str) -> bool {
        !Self::names().contains(&label) && Self::label_column(label).is_some()
    }

    /// Returns the names of all labels, sorted.
    pub fn names() -> [&'static str; 2] {
        [NAME, SERVICE]
    }

    fn non_empty(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [(NAME, self.name), (SERVICE, self.service)]
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
    }

    /// Formats the stream as `{name="…",resource_attr:service.name="…"}`, omitting empty labels.
    pub fn text(&self) -> String {
        stream_text(self.non_empty())
    }

    /// Returns the stream id: the tenant followed by a 128-bit hash of the labels. It depends on nothing else.
    pub fn id(&self, tenant: TenantId) -> LogStreamId {
        let mut labels = Vec::with_capacity(64);
        let count = self.non_empty().count();
        encode_varint(count as u64, &mut labels);
        for (label, value) in self.non_empty() {
            for text in [label, value] {
                encode_varint(text.len() as u64, &mut labels);
                labels.extend_from_slice(text.as_bytes());
            }
        }
        let mut second = Xxh64::new(0);
        second.update(&labels);
        second.update(SECOND_HASH_SUFFIX);
        let mut id = [0; 24];
        let parts = [
            u64::from(tenant.account()) << 32 | u64::from(tenant.project()),
            xxh64(&labels, 0),
            second.digest(),
        ];
        for (bytes, part) in id.chunks_exact_mut(8).zip(parts) {
            bytes.copy_from_slice(&part.to_be_bytes());
        }
        LogStreamId(id)
    }
}

/// Formats labels and their values as `{a="…",b="…"}`.
pub(crate) fn stream_text<'l, 'v>(labels: impl IntoIterator<Item = (&'l str, &'v str)>) -> String {
    let labels: Vec<String> = labels
        .into_iter()
        .map(|(label, value)| format!("{label}={}", AlwaysQuoted(value)))
        .collect();
    format!("{{{}}}", labels.join(","))
}

/// Caches the `_stream` and `_stream_id` values of each stream.
#[derive(Debug)]
pub struct StreamNameCache {
    tenant: TenantId,
    entries: HashMap<(ArcStr, ArcStr), (ArcStr, ArcStr)>,
}

/// Maximum number of cached streams. The cache is cleared when it is full.
const MAX_CACHED_STREAMS: usize = 16 << 10;

impl StreamNameCache {
    /// Creates an empty cache.
    pub fn new(tenant: TenantId) -> Self {
        Self {
            tenant,
            entries: HashMap::new(),
        }
    }

    /// Returns the `_stream` and `_stream_id` values of the stream with these labels.
    pub fn name_and_id(&mut self, service: &ArcStr, name: &ArcStr) -> (ArcStr, ArcStr) {
        let key = (service.clone(), name.clone());
        if let Some(entry) = self.entries.get(&key) {
            return entry.clone();
        }
        let stream = StreamLabels { service, name };
        let entry = (
            ArcStr::from(stream.text()),
            ArcStr::from(stream.id(self.tenant).to_string()),
        );
        if self.entries.len() >= MAX_CACHED_STREAMS {
            self.entries.clear();
        }
        self.entries.insert(key, entry.clone());
        entry
    }
}
