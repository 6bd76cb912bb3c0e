//! Encodes `ExportTraceServiceResponse` as protobuf and JSON. The logs response differs only in one field name.
//! According to the specification ("Partial Success"), an error message without rejected spans is a warning.

use crate::report::IngestReport;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTracePartialSuccess, ExportTraceServiceResponse};
use prost::Message;
use serde_json::json;

/// Encodes the response as protobuf. It is empty if there is nothing to report.
pub(super) fn encode_protobuf(report: &IngestReport) -> Vec<u8> {
    let partial_success = (!report.is_empty()).then(|| ExportTracePartialSuccess {
        rejected_spans: i64::try_from(report.rejected()).unwrap_or(i64::MAX),
        error_message: report.to_string(),
    });
    ExportTraceServiceResponse { partial_success }.encode_to_vec()
}

/// Encodes the response as JSON. It is an empty object if there is nothing to report.
pub(super) fn encode_json(report: &IngestReport) -> String {
    let rejected_key = match report.other_log_records {
        None => "rejectedSpans",
        Some(_) => "rejectedLogRecords",
    };
    if report.is_empty() {
        "{}".to_owned()
    } else {
        json!({
            "partialSuccess": {
                rejected_key: report.rejected().to_string(),
                "errorMessage": report.to_string(),
            }
        })
        .to_string()
    }
}
