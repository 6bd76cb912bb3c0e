//! The system under test: an OTLP destination, and Jaeger's HTTP and gRPC APIs.

use common_model::ids::{RequestId, TenantId};
use common_plan::contract::{BatchWrite, SpanSink, SpanSource};
use common_plan::schedule::QueryThreadPool;
use common_server::http::ServerLifecycle;
use futures::TryStreamExt;
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use serde_json::Value;
use std::any::Any;
use std::sync::Arc;
use tests::cluster::Cluster;
use tests::process::Server;
use tokio::runtime::Runtime;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;
use vtselect::SelectConfig;

type WriteSpansFn = Box<dyn Fn(u32, &Value)>;

/// A running system under test. Each case uses its own account, so one store serves all cases.
pub struct JaegerTarget {
    /// The URL prefix of `/api/…`.
    base: String,
    write: WriteSpansFn,
    client: reqwest::blocking::Client,
    /// Runs the gRPC calls.
    runtime: Runtime,
    channel: Channel,
}

/// An HTTP response.
#[derive(Debug)]
pub struct JaegerReply {
    pub status: u16,
    pub content_type: String,
    pub body: String,
}

impl JaegerReply {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.body))
    }
}

impl JaegerTarget {
    /// Runs the query APIs in this process, over a store that `open` creates within a runtime.
    pub fn in_process<S: SpanSink + SpanSource>(open: impl FnOnce() -> Arc<S>) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let entered = runtime.enter();
        let store = open();
        drop(entered);
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .expect("a free port");
        let address = listener.local_addr().expect("its address");
        let pool = Arc::new(QueryThreadPool::new("test", 2).expect("threads"));
        let apis = vtselect::query_apis(&SelectConfig::default(), store.clone(), pool, None);
        let calls = runtime.block_on(apis.grpc.into_router(&ServerLifecycle::new()));
        let router = apis.http.merge(calls);
        runtime.spawn(async move { axum::serve(listener, router).await });
        let write = move |account, otlp: &Value| {
            let data: TracesData = serde_json::from_value(otlp.clone()).expect("OTLP/JSON");
            let otlp = data.encode_to_vec();
            let tenant = TenantId::new(account, 0);
            let request_id = RequestId::from_body(tenant, &otlp);
            let batch = BatchWrite {
                tenant,
                request_id,
                otlp: otlp.into(),
            };
            runtime.block_on(store.write(batch)).expect("the store accepts it");
        };
        Self::new(format!("http://{address}/select/jaeger"), Box::new(write))
    }

    /// A `vtsingle` process.
    pub fn process(server: Server) -> Self {
        Self::processes(server.url(""), server.url("/select/jaeger"), Box::new(server))
    }

    /// A cluster, accessed through its first insert node and its first select node.
    pub fn cluster(cluster: Cluster) -> Self {
        let insert = cluster.insert[0].url("");
        let select = cluster.select[0].url("/select/jaeger");
        Self::processes(insert, select, Box::new(cluster))
    }

    /// Spans are sent to the OTLP receiver at the URL `insert`. `guard` keeps the processes alive.
    fn processes(insert: String, base: String, guard: Box<dyn Any>) -> Self {
        let client = tests::http::client();
        let write = move |account: u32, otlp: &Value| {
            let _running = &guard;
            let request = client
                .post(format!("{insert}/insert/opentelemetry/v1/traces"))
                .header("AccountID", account.to_string())
                .header("Content-Type", "application/json");
            let reply = reply(request.body(otlp.to_string()).send().expect("an answer"));
            assert_eq!(reply.status, 200, "{reply:?}");
            assert!(!reply.body.contains("rejectedSpans"), "{reply:?}");
        };
        Self::new(base, Box::new(write))
    }

    pub fn new(base: String, write: WriteSpansFn) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let server = base.strip_suffix("/select/jaeger").expect("the path of the API");
        let endpoint = Endpoint::from_shared(server.to_owned()).expect("a URL");
        let entered = runtime.enter();
        let channel = endpoint.connect_lazy();
        drop(entered);
        Self {
            base,
            write,
            client: tests::http::client(),
            runtime,
            channel,
        }
    }

    pub fn write(&self, account: u32, otlp: &Value) {
        (self.write)(account, otlp);
    }

    /// Sends a `GET` request. `path` starts with `/api` and is already encoded.
    pub fn get(&self, account: u32, path: &str) -> JaegerReply {
        let request = self
            .client
            .get(format!("{}{path}", self.base))
            .header("AccountID", account.to_string());
        reply(request.send().unwrap_or_else(|e| panic!("{path}: {e}")))
    }

    /// Sends a `GET` request, and URL-encodes the parameters.
    pub fn query<'a>(
        &self,
        account: u32,
        path: &str,
        params: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> JaegerReply {
        let url = tests::http::with_query(&format!("{}{path}", self.base), params);
        let request = self.client.get(url).header("AccountID", account.to_string());
        reply(request.send().unwrap_or_else(|e| panic!("{path}: {e}")))
    }

    pub fn post(&self, path: &str, body: &str) -> JaegerReply {
        let request = self
            .client
            .post(format!("{}{path}", self.base))
            .header("Content-Type", "application/json");
        reply(
            request
                .body(body.to_owned())
                .send()
                .unwrap_or_else(|e| panic!("{path}: {e}")),
        )
    }

    /// Makes a gRPC call and returns all response messages.
    pub fn call<Q, A>(&self, account: u32, path: &str, message: Q) -> Result<Vec<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.runtime.block_on(async {
            let mut client = Grpc::new(self.channel.clone());
            client.ready().await.expect("a connection");
            let mut request = Request::new(message);
            request.metadata_mut().insert("accountid", account.into());
            let path = path.parse().expect("a path");
            // A unary response is read like a stream of one message.
            let responses = client.server_streaming(request, path, ProstCodec::<Q, A>::default());
            responses.await?.into_inner().try_collect().await
        })
    }

    /// Returns the `data` field of a successful response.
    pub fn data(&self, account: u32, path: &str) -> Value {
        let reply = self.get(account, path);
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        reply.json()["data"].take()
    }
}

fn reply(response: reqwest::blocking::Response) -> JaegerReply {
    let content_type = response.headers().get("content-type");
    let content_type = content_type
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
        .to_owned();
    let status = response.status().as_u16();
    let body = response.text().expect("a body of text");
    JaegerReply {
        status,
        content_type,
        body,
    }
}
