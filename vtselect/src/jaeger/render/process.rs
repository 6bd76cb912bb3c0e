//! Renders the `processes` of a trace: each distinct resource once, numbered in order of first use.

use super::value::write_tag;
use crate::jaeger::service;
use common_model::span::{Resource, SERVICE_NAME};
use common_model::value::Attribute;
use common_plan::contract::QueryError;
use hashbrown::{DefaultHashBuilder, HashMap};
use indexmap::IndexSet;
use std::sync::Arc;
use vtselect_runner::http::{ResponseWriter, json};

type InsertionOrderedSet<T> = IndexSet<T, DefaultHashBuilder>;

/// Beyond this size, the table is cleared between traces. Adjustments give each trace its own copy of a resource, and the
/// table would keep them all.
const MAX_CACHED_BYTES: usize = 1 << 20;

/// The processes of recent traces in a response, deduplicated by their rendered JSON.
pub(crate) struct ProcessTable {
    sorted: bool,
    /// The JSON of each distinct process.
    rendered: InsertionOrderedSet<Vec<u8>>,
    /// Index into `rendered` by resource address. The `Arc` is held so that the address cannot be reused.
    index_by_address: HashMap<*const Resource, (Arc<Resource>, usize)>,
    /// Indexes of the current trace's processes, in the order of their process numbers.
    used: InsertionOrderedSet<usize>,
    /// The rendered size of all resources in `index_by_address`.
    cached_bytes: usize,
}

impl ProcessTable {
    pub(crate) fn new(sorted: bool) -> Self {
        Self {
            sorted,
            rendered: InsertionOrderedSet::default(),
            index_by_address: HashMap::new(),
            used: InsertionOrderedSet::default(),
            cached_bytes: 0,
        }
    }

    pub(crate) fn begin_trace(&mut self) {
        if self.cached_bytes > MAX_CACHED_BYTES {
            *self = Self::new(self.sorted);
        }
        self.used.clear();
    }

    /// Returns the number `n` of the resource's process id `p<n>` in the current trace.
    pub(crate) fn process_number(&mut self, resource: &Arc<Resource>) -> u64 {
        let entry = self.index_by_address.entry(Arc::as_ptr(resource));
        let (_, index) = entry.or_insert_with(|| {
            let process = render(resource, self.sorted);
            self.cached_bytes += process.len();
            let (index, _) = self.rendered.insert_full(process);
            (resource.clone(), index)
        });
        let (position, _) = self.used.insert_full(*index);
        position as u64 + 1
    }

    /// Appends `"p1":{…},"p2":{…}` for the current trace.
    pub(crate) fn write(&self, out: &mut ResponseWriter) -> Result<(), QueryError> {
        let used = self.used.iter().filter_map(|index| self.rendered.get_index(*index));
        out.comma_separated((1..).zip(used), |out, (number, process)| {
            out.append(b"\"p")?;
            json::unsigned(out.buffer(), number);
            out.append(b"\":")?;
            out.append(process)
        })
    }
}

/// Estimated size of a rendered process, used to preallocate the buffer.
const BYTES_PER_PROCESS: usize = 1_024;

/// Renders a resource as a Jaeger process.
fn render(resource: &Resource, sorted: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(BYTES_PER_PROCESS);
    out.extend_from_slice(b"{\"serviceName\":");
    json::string(&mut out, &service::display_name(resource.service_name()));
    out.extend_from_slice(b",\"tags\":[");
    let mut tags: Vec<&Attribute> = resource.attributes.iter().filter(|a| &*a.key != SERVICE_NAME).collect();
    if sorted {
        tags.sort_by(|a, b| a.key.cmp(&b.key));
    }
    for attribute in tags {
        write_tag(&mut out, attribute);
    }
    json::close_list(&mut out);
    out.push(b'}');
    out
}
