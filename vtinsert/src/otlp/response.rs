//! `ExportTraceServiceResponse`, in protobuf and in JSON; that for logs differs in one name. A message without rejected spans is a warning, by the
//! specification ("Partial Success").

use crate::report::Report;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTracePartialSuccess, ExportTraceServiceResponse};
use prost::Message;
use serde_json::json;

/// In protobuf; empty where everything was taken.
pub(super) fn protobuf(report: &Report) -> Vec<u8> {
    let partial_success = (!report.is_empty()).then(|| ExportTracePartialSuccess {
        rejected_spans: i64::try_from(report.rejected()).unwrap_or(i64::MAX),
        error_message: report.to_string(),
    });
    ExportTraceServiceResponse { partial_success }.encode_to_vec()
}

/// In JSON; an empty object where everything was taken.
pub(super) fn json(report: &Report) -> String {
    let rejected = match report.other_logs {
        None => "rejectedSpans",
        Some(_) => "rejectedLogRecords",
    };
    match report.is_empty() {
        true => "{}".to_owned(),
        false => json!({
            "partialSuccess": {
                rejected: report.rejected().to_string(),
                "errorMessage": report.to_string(),
            }
        })
        .to_string(),
    }
}
