//! A client's request, and the checks on its response.

use super::protobuf;
use super::schema::{ClientSchema, SchemaType, TypeCounts};
use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::http::{Request, Response};
use serde_json::Value;
use std::fmt::{self, Display, Formatter};
use std::future::poll_fn;
use std::pin::Pin;
use tests::protobuf::encode;
use tower::ServiceExt as _;
use url::form_urlencoded::byte_serialize;

/// The default maximum message size of gRPC clients.
const MAX_GRPC_MESSAGE_BYTES: usize = 4 << 20;

/// One request line of a file in `readers`, with the expected response.
pub(super) struct ClientRequestCase {
    method: String,
    /// The path, followed by unencoded parameters or by a space and a body.
    target: String,
    /// The expected HTTP or gRPC status.
    status: u16,
    response_type: SchemaType,
    /// Expectations such as `Span=20` or `refused`.
    expected: Vec<String>,
}

impl Display for ClientRequestCase {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.method, self.target)
    }
}

impl ClientRequestCase {
    pub(super) fn new(line: &str) -> Self {
        let (request, response) = line.split_once(" -> ").unwrap();
        let (method, target) = request.split_once(' ').unwrap();
        let mut words = response.split(' ').peekable();
        let status = words.next_if(|word| word.parse::<u16>().is_ok());
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            status: status.map_or(if method == "GRPC" { 0 } else { 200 }, |status| status.parse().unwrap()),
            response_type: SchemaType::new(words.next().unwrap()),
            expected: words.map(str::to_owned).collect(),
        }
    }

    fn path_and_body(&self) -> (&str, &str) {
        self.target.split_once(' ').unwrap_or((&self.target, "{}"))
    }

    pub(super) fn grpc_path(&self) -> Option<String> {
        (self.method == "GRPC").then(|| self.path_and_body().0.to_owned())
    }

    fn encoded_target(&self) -> String {
        let (path, parameters) = self.target.split_once('?').unwrap_or((&self.target, ""));
        let parameters = parameters.split('&').filter_map(|parameter| parameter.split_once('='));
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        let parameters: Vec<String> = parameters
            .map(|(name, value)| format!("{}={}", encoded(name), encoded(value)))
            .collect();
        format!("{path}?{}", parameters.join("&"))
    }

    pub(super) async fn send(&self, router: &Router) -> Response<Body> {
        let (path, body) = self.path_and_body();
        let request = match self.method.as_str() {
            "GET" | "TEXT" => Request::get(self.encoded_target()).body(Body::empty()),
            "PROTOBUF" => Request::get(self.encoded_target())
                .header("accept", "application/protobuf")
                .body(Body::empty()),
            "POST" => Request::post(path).body(body.to_owned().into()),
            "GRPC" => {
                let message = encode(&serde_json::from_str(body).unwrap());
                let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
                Request::post(path)
                    .header("content-type", "application/grpc")
                    .body(framed.into())
            }
            other => panic!("unknown request type {other}"),
        };
        router.clone().oneshot(request.unwrap()).await.unwrap()
    }

    /// Sends the request. Returns an error if the client could not parse the response, or would not find the expected
    /// values in it.
    pub(super) async fn check(&self, router: &Router, schema: &ClientSchema) -> Result<(), String> {
        let (status, body) = status_and_body(self.send(router).await).await;
        if status != self.status {
            return Err(format!("status {status}: {:.300}", String::from_utf8_lossy(&body)));
        }
        let mut counts = TypeCounts::new();
        let values = self.decode_messages(&body, schema)?;
        let parsed = values
            .iter()
            .try_for_each(|value| schema.check(&self.response_type, value, &mut counts));
        if self.expected == ["refused"] {
            return parsed
                .err()
                .map(drop)
                .ok_or_else(|| "the response was parsed, but the real client rejects it".to_owned());
        }
        parsed?;
        for expected in &self.expected {
            let (name, number) = expected.split_once(['=', '>']).unwrap();
            let found = counts.get(name).copied().unwrap_or(0);
            let number = number.parse::<usize>().unwrap();
            if !(if expected.contains('>') {
                found > number
            } else {
                found == number
            }) {
                return Err(format!("expected {expected}, found {found}"));
            }
        }
        Ok(())
    }

    /// Decodes the messages of a response.
    fn decode_messages(&self, mut body: &[u8], schema: &ClientSchema) -> Result<Vec<Value>, String> {
        let decode = |bytes| match schema.resolve(&self.response_type) {
            SchemaType::Message(message) => protobuf::decode(schema, message, bytes),
            _ => panic!("{self}: protobuf has messages"),
        };
        let mut values = Vec::new();
        match self.method.as_str() {
            "TEXT" => values.push(String::from_utf8_lossy(body).trim_end().into()),
            "PROTOBUF" => values.push(decode(body)?),
            "GRPC" => {
                while let Some(([_, length @ ..], rest)) = body.split_first_chunk::<5>() {
                    let (message, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
                    if message.len() > MAX_GRPC_MESSAGE_BYTES {
                        return Err(format!("a message has {} bytes", message.len()));
                    }
                    values.push(decode(message)?);
                    body = rest;
                }
            }
            _ => values.push(serde_json::from_slice(body).map_err(|error| format!("no JSON: {error}"))?),
        }
        Ok(values)
    }
}

/// Returns the status and body of a response. The status is the gRPC status, if there is one.
async fn status_and_body(response: Response<Body>) -> (u16, Vec<u8>) {
    let (mut head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame.unwrap().into_data() {
            Ok(data) => bytes.extend_from_slice(&data),
            Err(frame) => head.headers.extend(frame.into_trailers().unwrap()),
        }
    }
    let grpc_status = head.headers.get("grpc-status");
    let grpc_status = grpc_status.map(|status| status.to_str().unwrap().parse().unwrap());
    (grpc_status.unwrap_or(head.status.as_u16()), bytes)
}
