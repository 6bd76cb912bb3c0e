//! Messages of Prometheus' remote write 1.0: protobuf in snappy's block format.

use crate::prometheus::label::Labels;
use crate::prometheus::metric::NAME;
use prost::Message as _;
use std::collections::BTreeMap;

/// Samples of one request.
const SAMPLES: usize = 2_000;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    pub(super) series: Vec<TimeSeries>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    pub(super) labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    pub(super) samples: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    pub(super) exemplars: Vec<Exemplar>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Exemplar {
    #[prost(message, repeated, tag = "1")]
    pub(super) labels: Vec<Label>,
    #[prost(double, tag = "2")]
    pub(super) value: f64,
    /// In milliseconds
    #[prost(int64, tag = "3")]
    pub(super) timestamp: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Label {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) value: String,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Sample {
    #[prost(double, tag = "1")]
    pub(super) value: f64,
    /// In milliseconds
    #[prost(int64, tag = "2")]
    pub(super) timestamp: i64,
}

/// A series with its name, and labels that all have. Own labels count more; empty ones are none.
pub(super) fn series(name: &str, own: &Labels, more: &BTreeMap<String, String>, samples: Vec<Sample>) -> TimeSeries {
    let mut labels: BTreeMap<&str, &str> = more
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    labels.extend(own.iter().map(|(name, value)| (&**name, value.as_str())));
    labels.insert(NAME, name);
    let there = labels.into_iter().filter(|(_, value)| !value.is_empty());
    let labels = there.map(|(name, value)| Label {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    TimeSeries {
        labels: labels.collect(),
        samples,
        exemplars: Vec::new(),
    }
}

/// The bodies of the requests that have these series.
///
/// # Errors
/// For more than snappy can take, which such a number of samples never is.
pub(super) fn bodies(series: &[TimeSeries]) -> Result<Vec<Vec<u8>>, snap::Error> {
    let body = |series: &[TimeSeries]| {
        let request = WriteRequest {
            series: series.to_vec(),
        };
        snap::raw::Encoder::new().compress_vec(&request.encode_to_vec())
    };
    // A series has two samples at most.
    series.chunks(SAMPLES / 2).map(body).collect()
}
