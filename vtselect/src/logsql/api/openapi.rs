//! The OpenAPI description of vt's own analysis endpoints. The endpoints that VictoriaLogs defines are not described.

use super::{calls, differences, findings, matches, traces, verdict};
use utoipa::openapi::path::{Operation, Parameter, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::{Content, ObjectBuilder, RefOr, Required};
use utoipa::{Modify, OpenApi};

#[derive(OpenApi)]
#[openapi(
    paths(
        calls::get_service_graph,
        differences::compare_span_sets,
        findings::list_anomalies,
        findings::list_error_groups,
        findings::list_chart_annotations,
        findings::get_time_breakdown,
        findings::compare_trace_sets,
        matches::list_matched_values,
        traces::list_traces,
        verdict::compare_versions,
    ),
    modifiers(&PostAsForm),
    tags((name = "findings", description = "Analyses of the spans that match a LogsQL filter. Requires the `select` permission."))
)]
struct AnalysisOpenApi;

pub(crate) fn analysis_openapi() -> utoipa::openapi::OpenApi {
    AnalysisOpenApi::openapi()
}

/// One annotation describes both methods of an endpoint. This gives `POST` its own operation id and a form body.
struct PostAsForm;

impl Modify for PostAsForm {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        for operation in document.paths.paths.values_mut().filter_map(|path| path.post.as_mut()) {
            if let Some(id) = &mut operation.operation_id {
                id.push_str("_post");
            }
            move_query_params_to_form(operation);
        }
    }
}

fn move_query_params_to_form(operation: &mut Operation) {
    let mut form = ObjectBuilder::new();
    let mut headers = Vec::new();
    for parameter in operation.parameters.take().unwrap_or_default() {
        match parameter {
            RefOr::T(Parameter {
                parameter_in: ParameterIn::Query,
                schema: Some(schema),
                name,
                required,
                ..
            }) => {
                if required == Required::True {
                    form = form.required(&name);
                }
                form = form.property(name, schema);
            }
            header => headers.push(header),
        }
    }
    let content = Content::new(Some(form));
    let body = RequestBodyBuilder::new()
        .description(Some(
            "The query parameters of the `GET` operation. They are also accepted in the URL.",
        ))
        .required(Some(Required::True))
        .content("application/x-www-form-urlencoded", content.clone())
        .content("multipart/form-data", content);
    operation.parameters = Some(headers);
    operation.request_body = Some(body.build().into());
}
