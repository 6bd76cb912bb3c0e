use crate::admin::settings::*;
use crate::lifecycle::LocalMetadataStore;
use axum::response::IntoResponse as _;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use serde_json::{Value, json};
use vtstorage_engine::store::testing::{TODAY, config, environment, message, spans, write};

const DAY: u64 = 86_400;

fn settings_api(engine: &Arc<Engine>) -> SettingsApi {
    SettingsApi::new(
        engine.clone(),
        LocalMetadataStore::new(engine.clone()),
        Some(SocketAddr::from(([0; 4], 10_428))),
    )
}

async fn post_settings(engine: &Arc<Engine>, body: &str) -> (StatusCode, Value) {
    let change = serde_json::from_str(body).unwrap();
    let response = change_settings(State(settings_api(engine)), AuditContext::default(), Ok(Json(change))).await;
    let response = response.into_response();
    let status = response.status();
    let bytes = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&bytes).unwrap())
}

#[tokio::test]
async fn shorter_retention_flag_is_pending_until_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let open = |flag: &str| Engine::open_with_environment(config(dir.path(), &[flag]), environment()).unwrap();
    let engine = open("--retentionPeriod=30d");
    let old = spans(0, 10, 2).map(|mut span| {
        span.start = UnixNanos(span.start.0 - 20 * NANOS_PER_DAY);
        span
    });
    write(&engine, message("shop", old)).await.unwrap();
    engine.force_flush().await.unwrap();
    drop(engine);
    let engine = open("--retentionPeriod=3d");
    let pending = settings_api(&engine).settings(&engine.standalone_state(), None).waiting;
    assert_eq!(pending.len(), 1);
    assert_eq!(
        pending[0].accept,
        "vtctl settings retention=3d --yes --addr 127.0.0.1:10428"
    );
    let deleted = format!("Spans that started before {} will be deleted: 10 of", TODAY - 3);
    assert!(pending[0].effect.contains(&deleted), "{pending:?}");
    let (status, response) = post_settings(&engine, r#"{"retention":"3d","dry_run":true}"#).await;
    assert_eq!(
        (status, &response["effect"]),
        (StatusCode::OK, &json!(pending[0].effect))
    );
    assert_eq!(engine.retention().current, 30 * DAY);
    let (status, response) = post_settings(&engine, r#"{"retention":"3d"}"#).await;
    assert_eq!((status, &response["waiting"]), (StatusCode::OK, &json!([])));
    assert_eq!(
        (engine.retention().current, engine.view().blocks().count()),
        (3 * DAY, 0)
    );
    let trash_batch = &response["bin"][0];
    assert_eq!(trash_batch["first_day"], (TODAY - 20).to_string());
    assert_eq!(
        trash_batch["until"],
        format!("{}T00:00:00Z", TODAY + 1),
        "12 hours after noon"
    );
    assert_eq!(
        trash_batch["undo"],
        "vtctl settings retention=20d --yes --addr 127.0.0.1:10428"
    );
    let (_, response) = post_settings(&engine, r#"{"retention":"20d","dry_run":true}"#).await;
    assert!(
        response["effect"]
            .to_string()
            .contains("Spans in the trash will be restored: 10."),
        "{response}"
    );
    let (_, response) = post_settings(&engine, r#"{"bin":"empty"}"#).await;
    assert_eq!((&response["bin"], engine.stats().partitions), (&json!([]), 0));
}

#[tokio::test]
async fn invalid_and_cluster_only_settings_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open_with_environment(config(dir.path(), &[]), environment()).unwrap();
    for wrong in [
        "{}",
        r#"{"replication_factor":2}"#,
        r#"{"transfer_rate":"unlimited"}"#,
        r#"{"today":"2020-01-01"}"#,
        r#"{"retention":"5h"}"#,
        r#"{"kept_from":"2100-01-01"}"#,
        r#"{"max_disk_usage_percent":90}"#,
        r#"{"retention":"3d","max_disk_usage_percent":90}"#,
    ] {
        let (status, response) = post_settings(&engine, wrong).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{wrong}: {response}");
    }
    // vtctl recognizes a standalone node by the absence of this field.
    let (_, response) = post_settings(&engine, r#"{"retention":"30d"}"#).await;
    assert!(response["retention_seconds"].is_u64() && response.get("replication_factor").is_none());
}
