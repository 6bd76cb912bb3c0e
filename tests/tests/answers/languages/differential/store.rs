//! A storage engine with a given number of blocks, behind the query APIs.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_cluster::{Placement, ReplicaWrite, RequestPart, Slot};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_plan::schedule::QueryThreadPool;
use std::collections::BTreeSet;
use std::sync::Arc;
use tempfile::TempDir;
use tower::ServiceExt as _;
use vtselect::SelectConfig;

pub struct QueriedStore {
    router: Router,
    blocks: usize,
    _directory: TempDir,
}

pub struct ApiResponse {
    /// Describes the request in a failure message.
    pub request: String,
    pub body: String,
    pub caveats: BTreeSet<String>,
}

impl QueriedStore {
    pub async fn new(spans: &[Span], blocks: usize) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let engine = crate::open_engine(directory.path(), &["--retentionPeriod=100y"]);
        for block in 0..blocks {
            let spans = &spans[block * spans.len() / blocks..(block + 1) * spans.len() / blocks];
            let with_duplicate = [spans, &spans[..1]].concat();
            // Blocks of different epochs are never merged.
            let write = replica_write(&with_duplicate, Epoch(block as u32 + 1));
            engine
                .write_replica(write, 1, &Placement::default())
                .await
                .expect("a write");
        }
        engine.force_flush().await.expect("a flush");
        assert_eq!(engine.view().blocks().count(), blocks);
        let pool = Arc::new(QueryThreadPool::new("test", 2).expect("threads"));
        Self {
            router: vtselect::http_router(&SelectConfig::default(), engine, pool, None),
            blocks,
            _directory: directory,
        }
    }

    /// `path` must contain a question mark.
    pub async fn get(&self, path: &str, params: &[(&str, impl AsRef<str>)]) -> ApiResponse {
        let params: Vec<(&str, &str)> = params.iter().map(|(name, value)| (*name, value.as_ref())).collect();
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&params)
            .finish();
        let request = Request::get(format!("/select/{path}&{query}")).body(Body::empty());
        let response = self.router.clone().oneshot(request.expect("a request")).await;
        let (head, body) = response.expect("a response").into_parts();
        let body = String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.expect("a body")).into_owned();
        let request = format!("{} blocks: {path} {params:?}", self.blocks);
        assert!(head.status.is_success(), "{request}: {body}");
        let headers = head.headers.get_all("x-query-caveats").iter();
        let reasons = headers.flat_map(|header| header.to_str().expect("ASCII").split(", "));
        ApiResponse {
            request,
            body,
            caveats: reasons.map(str::to_owned).collect(),
        }
    }
}

fn replica_write(spans: &[Span], epoch: Epoch) -> ReplicaWrite {
    let payload = protobuf(spans);
    let length = payload.len() as u32;
    let part = RequestPart {
        id: RequestId(epoch.0.into()),
        slots: [Slot(0)].into_iter().collect(),
        bytes: length,
    };
    ReplicaWrite {
        tenant: TenantId::default(),
        epoch,
        parts: vec![part],
        length,
        payload: payload.into(),
        compressed: false,
    }
}
