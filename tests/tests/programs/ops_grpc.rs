//! The OTLP/gRPC port of the real binary.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use tests::process::Server;
use tests::sample;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

async fn connect(server: &Server) -> TraceServiceClient<Channel> {
    TraceServiceClient::connect(format!("http://{}", server.grpc_addr()))
        .await
        .unwrap()
}

fn request() -> ExportTraceServiceRequest {
    serde_json::from_value(sample::trace(TRACE, "shop", 4)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_sent_over_grpc_are_immediately_queryable() {
    let server = Server::new();
    let response = connect(&server).await.export(request()).await.unwrap().into_inner();
    assert!(
        response
            .partial_success
            .is_none_or(|partial| partial.rejected_spans == 0)
    );
    let found = server.get_json(&format!("/select/jaeger/api/traces/{TRACE}"));
    assert_eq!(found["data"][0]["spans"].as_array().unwrap().len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_query_port_serves_grpc_health_checks() {
    let mut server = Server::new();
    let channel = Channel::from_shared(server.url("")).unwrap().connect().await.unwrap();
    let mut client = HealthClient::new(channel);
    let service = String::new();
    let health = client.check(HealthCheckRequest { service }).await.unwrap().into_inner();
    assert_eq!(health.status(), ServingStatus::Serving);
    assert!(server.stop().success(), "{}", server.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_connection_does_not_delay_shutdown() {
    let mut server = Server::new();
    let mut client = connect(&server).await;
    client.export(request()).await.unwrap();
    let status = server.stop();
    assert!(status.success(), "{status}:\n{}", server.log());
    assert!(!server.log().contains("aborting requests"), "{}", server.log());
    let error = client.export(request()).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable, "{error}");
}
