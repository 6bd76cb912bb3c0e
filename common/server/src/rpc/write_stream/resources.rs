//! Sends each resource once per stream. Split by node, a request has a resource for every one or two spans. These
//! copies are half of its bytes, and would push the spans out of the compression window.
//!
//! The sender cuts resources out of a payload and the receiver inserts them again, so the payload arrives unchanged.

use super::invalid;
use crate::rpc::proto::StreamedWrite;
use bytes::Bytes;
use common_model::otlp::wire::ProtobufReader;
use std::collections::HashMap;
use tonic::Status;

/// Maximum memory for the resources of one stream. Further resources stay in the payloads.
pub(super) const MAX_TABLE_BYTES: usize = 256 << 10;

/// Approximate memory for an entry of a table, besides the resource.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Smaller resources are not worth a reference.
const MIN_RESOURCE_BYTES: usize = 32;

/// Field number of `ResourceSpans.resource`.
const RESOURCE_FIELD: u32 = 1;

/// The resources that a sender has sent, with their numbers.
#[derive(Default)]
pub(super) struct SentResources {
    /// By compression context, because a reference shows in the size of a batch that two resources are equal.
    numbers: HashMap<u64, HashMap<Box<[u8]>, u32>>,
    count: u32,
    bytes: usize,
}

impl SentResources {
    /// Sets the payload of `write` to `otlp` without its resources. Bytes that are not valid OTLP are copied.
    pub(super) fn cut(&mut self, context: u64, otlp: &[u8], write: &mut StreamedWrite) {
        let mut payload = Vec::with_capacity(otlp.len());
        let mut copied = 0;
        let mut groups = ProtobufReader::new(otlp);
        while let Ok(Some(group)) = groups.next_field() {
            let Some((resource, rest_of_group)) = group.bytes().ok().and_then(leading_resource) else {
                continue;
            };
            let Some(number) = self.number(context, resource, &mut write.new_resources) else {
                continue;
            };
            let end = otlp.len() - groups.remaining().len() - rest_of_group;
            let gap = otlp.get(copied..end - resource.len()).unwrap_or_default();
            payload.extend_from_slice(gap);
            write.gaps.push(gap.len() as u32);
            write.resources.push(number);
            copied = end;
        }
        payload.extend_from_slice(otlp.get(copied..).unwrap_or_default());
        write.payload = payload.into();
    }

    /// Returns the number of a resource, unless it stays in the payload. An unknown one is appended to `new`.
    fn number(&mut self, context: u64, resource: &[u8], new: &mut Vec<Bytes>) -> Option<u32> {
        if let Some(number) = self.numbers.get(&context).and_then(|numbers| numbers.get(resource)) {
            return Some(*number);
        }
        let bytes = self.bytes + resource.len() + ENTRY_OVERHEAD_BYTES;
        if resource.len() < MIN_RESOURCE_BYTES || bytes > MAX_TABLE_BYTES {
            return None;
        }
        let number = self.count;
        self.count += 1;
        self.bytes = bytes;
        self.numbers.entry(context).or_default().insert(resource.into(), number);
        new.push(Bytes::copy_from_slice(resource));
        Some(number)
    }
}

/// Returns the resource that a `ResourceSpans` message starts with, and the number of bytes after it.
fn leading_resource(group: &[u8]) -> Option<(&[u8], usize)> {
    let mut fields = ProtobufReader::new(group);
    let first = fields.next_field().ok()??;
    let resource = first.bytes().ok()?;
    (first.number == RESOURCE_FIELD).then_some((resource, fields.remaining().len()))
}

/// The resources that a receiver has received, in the order of their numbers.
#[derive(Default)]
pub(super) struct ReceivedResources {
    resources: Vec<Box<[u8]>>,
    bytes: usize,
}

impl ReceivedResources {
    /// Returns the original payload of `write`, which may have at most `length` bytes.
    pub(super) fn restore(&mut self, write: &StreamedWrite, length: usize) -> Result<Bytes, Status> {
        for resource in &write.new_resources {
            self.bytes += resource.len() + ENTRY_OVERHEAD_BYTES;
            if self.bytes > MAX_TABLE_BYTES {
                return Err(invalid("too many resources"));
            }
            self.resources.push(resource.to_vec().into_boxed_slice());
        }
        let mut otlp = Vec::with_capacity(length);
        let mut append = |bytes: &[u8]| {
            if otlp.len() + bytes.len() > length {
                return Err(invalid("a payload is longer than its header declares"));
            }
            otlp.extend_from_slice(bytes);
            Ok(())
        };
        let mut rest: &[u8] = &write.payload;
        for (gap, number) in write.gaps.iter().zip(&write.resources) {
            let (before, after) = rest
                .split_at_checked(*gap as usize)
                .ok_or_else(|| invalid("a resource is outside of its payload"))?;
            let Some(resource) = self.resources.get(*number as usize) else {
                return Err(invalid("unknown resource"));
            };
            append(before)?;
            append(&resource[..])?;
            rest = after;
        }
        append(rest)?;
        Ok(otlp.into())
    }
}
