//! Assembles the OpenAPI description of vtselect's own HTTP APIs. Third-party protocols have their own specifications.

use crate::archive::ArchiveOpenApi;
use crate::erase::ErasureOpenApi;
use crate::export::ExportOpenApi;
use crate::federation::FederationOpenApi;
use crate::logsql::api::analysis_openapi;
use crate::notifier::AlertPreviewOpenApi;
use crate::retention::RetentionOpenApi;
use crate::usage::UsageOpenApi;
use utoipa::OpenApi as _;

/// Returns the description of the endpoints for erasure, retention rules, storage usage, export, alerts and trace
/// analysis.
pub fn openapi() -> utoipa::openapi::OpenApi {
    ErasureOpenApi::openapi()
        .merge_from(RetentionOpenApi::openapi())
        .merge_from(UsageOpenApi::openapi())
        .merge_from(ExportOpenApi::openapi())
        .merge_from(ArchiveOpenApi::openapi())
        .merge_from(AlertPreviewOpenApi::openapi())
        .merge_from(FederationOpenApi::openapi())
        .merge_from(analysis_openapi())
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
