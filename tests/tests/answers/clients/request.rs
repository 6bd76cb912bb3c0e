//! What a client asks, and what it has to find in the answer.

use super::protobuf;
use super::schema::{Counts, Schema, Type};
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

/// The largest message that clients of gRPC take, unless they are told otherwise.
const MESSAGE_BYTES: usize = 4 << 20;

pub(super) struct Question {
    method: String,
    /// The path, with parameters that are not encoded, or with a body behind a space
    target: String,
    /// That of HTTP or of gRPC
    status: u16,
    answer: Type,
    /// Such as `Span=20`, or `refused`
    expected: Vec<String>,
}

impl Display for Question {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.method, self.target)
    }
}

impl Question {
    pub(super) fn new(line: &str) -> Self {
        let (request, answer) = line.split_once(" -> ").unwrap();
        let (method, target) = request.split_once(' ').unwrap();
        let mut words = answer.split(' ').peekable();
        let status = words.next_if(|word| word.parse::<u16>().is_ok());
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            status: status.map_or(if method == "GRPC" { 0 } else { 200 }, |status| status.parse().unwrap()),
            answer: Type::new(words.next().unwrap()),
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
            other => panic!("{other} is no way to ask"),
        };
        router.clone().oneshot(request.unwrap()).await.unwrap()
    }

    /// Asks, and says why the client fails at the answer, or does not find in it what it should.
    pub(super) async fn ask(&self, router: &Router, schema: &Schema) -> Result<(), String> {
        let (status, body) = status_and_body(self.send(router).await).await;
        if status != self.status {
            return Err(format!("status {status}: {:.300}", String::from_utf8_lossy(&body)));
        }
        let mut counts = Counts::new();
        let values = self.values(&body, schema)?;
        let read = values
            .iter()
            .try_for_each(|value| schema.check(&self.answer, value, &mut counts));
        if self.expected == ["refused"] {
            return read
                .err()
                .map(drop)
                .ok_or_else(|| "it is read, though the client refuses it".to_owned());
        }
        read?;
        for expected in &self.expected {
            let (name, number) = expected.split_once(['=', '>']).unwrap();
            let (found, number) = (counts.get(name).copied().unwrap_or(0), number.parse::<usize>().unwrap());
            if !(if expected.contains('>') {
                found > number
            } else {
                found == number
            }) {
                return Err(format!("{expected} is expected, and there are {found}"));
            }
        }
        Ok(())
    }

    /// The messages of an answer.
    fn values(&self, mut body: &[u8], schema: &Schema) -> Result<Vec<Value>, String> {
        let decode = |bytes| match schema.resolved(&self.answer) {
            Type::Message(message) => protobuf::decode(schema, message, bytes),
            _ => panic!("{self}: protobuf has messages"),
        };
        let mut values = Vec::new();
        match self.method.as_str() {
            "TEXT" => values.push(String::from_utf8_lossy(body).trim_end().into()),
            "PROTOBUF" => values.push(decode(body)?),
            "GRPC" => {
                while let Some(([_, length @ ..], rest)) = body.split_first_chunk::<5>() {
                    let (message, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
                    if message.len() > MESSAGE_BYTES {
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

/// The status is that of gRPC where there is one.
async fn status_and_body(response: Response<Body>) -> (u16, Vec<u8>) {
    let (mut head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame.unwrap().into_data() {
            Ok(data) => bytes.extend_from_slice(&data),
            Err(frame) => head.headers.extend(frame.into_trailers().unwrap()),
        }
    }
    let of_grpc = head.headers.get("grpc-status");
    let of_grpc = of_grpc.map(|status| status.to_str().unwrap().parse().unwrap());
    (of_grpc.unwrap_or(head.status.as_u16()), bytes)
}
