//! Assembles the OpenAPI description of vtselect's own HTTP APIs. Third-party protocols have their own specifications.

use crate::archive::ArchiveOpenApi;
use crate::erase::ErasureOpenApi;
use crate::export::ExportOpenApi;
use crate::federation::FederationOpenApi;
use crate::logsql::api::analysis_openapi;
use crate::notifier::AlertPreviewOpenApi;
use crate::retention::RetentionOpenApi;
use crate::usage::UsageOpenApi;
use common_server::http::openapi::{operations, with_tag};
use utoipa::openapi::{Content, OpenApi, ResponseBuilder};
use utoipa::{OpenApi as _, PartialSchema as _};

/// The errors that any query can return. An endpoint can list a status again to describe it more precisely.
const QUERY_ERRORS: [(&str, &str); 5] = [
    ("422", "A query exceeds a limit, such as its memory limit."),
    ("429", "Too many requests are running. Retry later."),
    ("500", "An internal error occurred."),
    ("502", "Storage nodes or object storage are unavailable."),
    (
        "503",
        "A query timed out, or the server is overloaded or shutting down.",
    ),
];

/// Returns the description of the endpoints for erasure, retention rules, storage usage, export, alerts and trace
/// analysis.
pub fn openapi() -> OpenApi {
    let mut queries = with_tag(ErasureOpenApi::openapi(), "erasure")
        .merge_from(with_tag(RetentionOpenApi::openapi(), "retention rules"))
        .merge_from(with_tag(UsageOpenApi::openapi(), "usage"))
        .merge_from(with_tag(ExportOpenApi::openapi(), "export"))
        .merge_from(with_tag(ArchiveOpenApi::openapi(), "archive"))
        .merge_from(with_tag(AlertPreviewOpenApi::openapi(), "alerts"))
        .merge_from(with_tag(analysis_openapi(), "findings"));
    for operation in operations(&mut queries) {
        for (status, description) in QUERY_ERRORS {
            let response = ResponseBuilder::new()
                .description(description)
                .content("text/plain", Content::new(Some(String::schema())));
            let responses = &mut operation.responses.responses;
            responses.entry(status.to_owned()).or_insert(response.build().into());
        }
    }
    queries.merge_from(with_tag(FederationOpenApi::openapi(), "federation"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::collections::BTreeSet;

    /// Returns the string values of all fields called `name`, at any depth.
    fn strings_named<'v>(value: &'v Value, name: &str) -> Vec<&'v str> {
        let children: Vec<&Value> = match value {
            Value::Object(fields) => fields.values().collect(),
            Value::Array(items) => items.iter().collect(),
            _ => Vec::new(),
        };
        let nested = children.into_iter().flat_map(|child| strings_named(child, name));
        value[name].as_str().into_iter().chain(nested).collect()
    }

    #[test]
    fn every_reference_resolves() {
        let document = json!(openapi());
        let references = strings_named(&document, "$ref");
        assert!(references.contains(&"#/components/schemas/ErasureCounts"));
        for reference in references {
            let target = reference
                .strip_prefix('#')
                .and_then(|pointer| document.pointer(pointer));
            assert!(target.is_some(), "{reference}");
        }
    }

    #[test]
    fn operation_ids_are_unique() {
        let document = json!(openapi());
        let mut seen = BTreeSet::new();
        for id in strings_named(&document, "operationId") {
            assert!(seen.insert(id), "{id}");
        }
        assert!(seen.contains("list_anomalies") && seen.contains("list_anomalies_post"));
    }
}
