//! Writes requests to a file, for benchmarking the storage engine without a network.

use super::traffic::Traffic;
use prost::Message;
use std::fs::File;
use std::io::{BufWriter, Result, Write};
use std::path::Path;

/// Writes the requests to a file, each prefixed with its length as a little-endian `u32`.
pub fn write_corpus(path: &Path, traffic: Traffic) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for export in traffic {
        let bytes = export.request.encode_to_vec();
        file.write_all(&(bytes.len() as u32).to_le_bytes())?;
        file.write_all(&bytes)?;
    }
    file.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vtgen::{Schedule, TrafficOptions};
    use common_base::config::Period;
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use std::time::Duration;

    #[test]
    fn corpus_contains_length_prefixed_requests() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = TrafficOptions {
            batch: 100,
            flush_delay: Period::from_secs(5),
            attribute_keys: 0,
            seed: Some(1),
        };
        let schedule = Schedule::History {
            spans: 1_000,
            length: Duration::from_secs(60),
            end: 1 << 60,
        };
        write_corpus(file.path(), Traffic::new(&options, schedule)).unwrap();
        let bytes = std::fs::read(file.path()).unwrap();
        let mut rest = &bytes[..];
        let mut spans = 0;
        while let Some((length, tail)) = rest.split_first_chunk() {
            let (request, next) = tail.split_at(u32::from_le_bytes(*length) as usize);
            let request = ExportTraceServiceRequest::decode(request).unwrap();
            spans += request
                .resource_spans
                .iter()
                .map(|r| r.scope_spans[0].spans.len())
                .sum::<usize>();
            rest = next;
        }
        assert!((1_000..1_200).contains(&spans), "{spans}");
    }
}
