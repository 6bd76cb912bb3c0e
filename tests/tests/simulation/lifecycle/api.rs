//! The HTTP requests of a run. Any of them may fail during a fault, so none panics on an error.

use super::oracle::{FoundSpan, FoundTraces};
use common_model::span::weight::WEIGHT_KEY;
use common_server::http_client::root_cause;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use reqwest::blocking::{RequestBuilder, Response};
use serde_json::Value;
use tests::http::{self, with_query};
use tests::process::Server;

/// A client of one process, for one tenant.
pub struct ApiClient {
    client: reqwest::blocking::Client,
    base_url: String,
    tenant: u32,
    admin_authorization: Option<String>,
}

/// A response that was read to its end and is not marked as partial.
struct CompleteResponse {
    status: u16,
    body: Vec<u8>,
}

impl CompleteResponse {
    fn read(response: reqwest::Result<Response>) -> Result<Self, String> {
        let response = response.map_err(|error| root_cause(&error))?;
        if response.headers().contains_key("x-partial-response") {
            return Err("the response is marked as partial".to_owned());
        }
        Ok(Self {
            status: response.status().as_u16(),
            body: response.bytes().map_err(|error| root_cause(&error))?.into(),
        })
    }

    fn into_body(self) -> Result<Vec<u8>, String> {
        if self.status != 200 {
            return Err(format!(
                "status {}: {}",
                self.status,
                String::from_utf8_lossy(&self.body)
            ));
        }
        Ok(self.body)
    }

    fn into_json(self) -> Result<Value, String> {
        Ok(serde_json::from_slice(&self.into_body()?).expect("a JSON body"))
    }
}

fn parse_hex(value: &Value) -> u128 {
    u128::from_str_radix(value.as_str().expect("an id"), 16).expect("a hexadecimal id")
}

impl ApiClient {
    pub fn new(server: &Server) -> Self {
        Self::for_tenant(server, 0).with_token_of(server)
    }

    pub fn for_tenant(server: &Server, tenant: u32) -> Self {
        Self {
            client: http::client(),
            base_url: server.url(""),
            tenant,
            admin_authorization: None,
        }
    }

    /// Sends the admin token of `server` with every `POST`.
    pub fn with_token_of(mut self, server: &Server) -> Self {
        self.admin_authorization = server.admin_authorization();
        self
    }

    fn get(&self, path: &str, parameters: &[(&str, &str)]) -> Result<CompleteResponse, String> {
        let url = with_query(&format!("{}{path}", self.base_url), parameters.iter().copied());
        let request = self.client.get(url).header("AccountID", self.tenant.to_string());
        CompleteResponse::read(request.send())
    }

    fn post(&self, path: &str) -> RequestBuilder {
        let mut request = self.client.post(format!("{}{path}", self.base_url));
        if let Some(authorization) = &self.admin_authorization {
            request = request.header("Authorization", authorization);
        }
        request.header("AccountID", self.tenant.to_string())
    }

    pub fn get_json(&self, path: &str) -> Result<Value, String> {
        self.get(path, &[])?.into_json()
    }

    pub fn post_json(&self, path: &str, body: &Value) -> Result<(), String> {
        let response = self
            .post(path)
            .header("Content-Type", "application/json")
            .body(body.to_string())
            .send();
        CompleteResponse::read(response)?.into_body().map(drop)
    }

    pub fn post_form(&self, path: &str, form: &[(&str, &str)]) -> Result<Value, String> {
        CompleteResponse::read(self.post(path).form(form).send())?.into_json()
    }

    /// Sends an OTLP request once, and returns the number of rejected spans.
    pub fn export(&self, request: &[u8]) -> Result<usize, String> {
        let response = self
            .post("/v1/traces")
            .header("Content-Type", "application/x-protobuf")
            .body(request.to_vec())
            .send();
        let body = CompleteResponse::read(response)?.into_body()?;
        let response = ExportTraceServiceResponse::decode(body.as_slice()).expect("an OTLP response");
        Ok(response
            .partial_success
            .map_or(0, |partial| partial.rejected_spans as usize))
    }

    /// Returns all spans of the tenant. The query allows a partial response, so that an incomplete response that is not
    /// marked as partial is caught.
    pub fn all_spans(&self) -> Result<FoundTraces, String> {
        let weight_field = format!("span_attr:{WEIGHT_KEY}");
        let query = format!("* | fields trace_id, span_id, \"{weight_field}\"");
        let parameters = [("query", query.as_str()), ("allow_partial_response", "1")];
        let body = self.get("/select/logsql/query", &parameters)?.into_body()?;
        let mut found = FoundTraces::new();
        for row in serde_json::Deserializer::from_slice(&body).into_iter::<Value>() {
            let row = row.expect("a JSON row");
            let weight = row[&weight_field].as_str().filter(|weight| !weight.is_empty());
            found.entry(parse_hex(&row["trace_id"])).or_default().push(FoundSpan {
                id: parse_hex(&row["span_id"]) as u64,
                weight: weight.map_or(1, |weight| weight.parse().expect("a weight")),
            });
        }
        Ok(found)
    }

    /// Returns the weighted count of the tenant's spans.
    pub fn count(&self) -> Result<u32, String> {
        let parameters = [("query", "* | count() n"), ("allow_partial_response", "1")];
        let row = self.get("/select/logsql/query", &parameters)?.into_json()?;
        Ok(row["n"].as_str().expect("a count").parse().expect("a number"))
    }

    /// Looks up the spans of one trace through the trace index.
    pub fn trace_by_id(&self, id: u128) -> Result<Vec<FoundSpan>, String> {
        let response = self.get(&format!("/select/jaeger/api/traces/{id:032x}"), &[])?;
        if response.status == 404 {
            return Ok(Vec::new());
        }
        let response = response.into_json()?;
        let spans = response["data"][0]["spans"].as_array().expect("spans");
        let found = spans.iter().map(|span| {
            let tags = span["tags"].as_array().expect("tags");
            let weight = tags.iter().find(|tag| tag["key"] == WEIGHT_KEY);
            FoundSpan {
                id: parse_hex(&span["spanID"]) as u64,
                weight: weight.map_or(1, |tag| tag["value"].as_u64().expect("a weight") as u32),
            }
        });
        Ok(found.collect())
    }
}
