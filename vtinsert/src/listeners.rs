//! Dedicated listeners for the Jaeger and Zipkin protocols, whose clients expect well-known port numbers.

use crate::jaeger::{self, JaegerAgentProtocol, JaegerCollectorService, JaegerUdpAgent};
use crate::receiver::SpanReceiver;
use crate::sampling::{self, RemoteSamplingService, SamplingFileError};
use crate::zipkin::{self, ZipkinSpanService};
use clap::Args;
use common_base::config::ListenAddr;
use common_base::tls::ServerTls;
use common_cluster::ClusterView;
use common_server::access::RoutePermissions;
use common_server::http::{GrpcServices, bind};
use common_server::process::{ServerProcess, SetupError};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::UdpSocket;

/// Command-line flags of the receivers for protocols other than OTLP.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Jaeger and Zipkin")]
pub struct OtherProtocolsConfig {
    /// Address of the Jaeger gRPC receiver, such as :14250. It also serves sampling strategies to SDKs. Default: none
    #[arg(long = "jaeger.grpcListenAddr", default_value = "", value_name = "ADDR")]
    pub jaeger_grpc: ListenAddr,
    /// Address of the Jaeger Thrift over HTTP receiver, such as :14268. Default: none
    #[arg(long = "jaeger.httpListenAddr", default_value = "", value_name = "ADDR")]
    pub jaeger_http: ListenAddr,
    /// UDP address of the Jaeger compact Thrift receiver (the agent protocol of old Jaeger clients), such as :6831.
    /// Clients cannot send credentials and are not told of errors. Default: none
    #[arg(long = "jaeger.compactListenAddr", default_value = "", value_name = "ADDR")]
    pub jaeger_compact: ListenAddr,
    /// UDP address of the Jaeger binary Thrift receiver, such as :6832. Clients cannot send credentials and are not
    /// told of errors. Default: none
    #[arg(long = "jaeger.binaryListenAddr", default_value = "", value_name = "ADDR")]
    pub jaeger_binary: ListenAddr,
    /// Address of the Zipkin receiver (v1 and v2, over HTTP and gRPC), such as :9411. Default: none
    #[arg(long = "zipkin.listenAddr", default_value = "", value_name = "ADDR")]
    pub zipkin: ListenAddr,
    /// Address of the HTTP server that serves sampling strategies to SDKs that use the jaeger_remote sampler, such as
    /// :5778. Default: none
    #[arg(long = "sampling.listenAddr", default_value = "", value_name = "ADDR")]
    pub sampling: ListenAddr,
    /// JSON file with sampling strategies in Jaeger's format. The file is reloaded when it changes. Without it, SDKs
    /// are told to sample one trace in a thousand, as in Jaeger
    #[arg(long = "sampling.strategiesFile", value_name = "PATH")]
    pub sampling_strategies: Option<PathBuf>,
    /// File that stores the probabilities of adaptive sampling across restarts. Without it, a restart resets them
    #[arg(long = "sampling.probabilitiesFile", value_name = "PATH")]
    pub sampling_probabilities: Option<PathBuf>,
}

impl OtherProtocolsConfig {
    /// Starts the enabled listeners. With `tls`, the HTTP and gRPC listeners accept only TLS. In a `cluster`, adaptive
    /// sampling uses the trace counts of all insert nodes.
    ///
    /// # Errors
    /// Fails if a socket cannot be bound or the strategies file cannot be read.
    pub async fn serve(
        &self,
        service: &mut ServerProcess,
        tls: Option<&ServerTls>,
        receiver: &Arc<SpanReceiver>,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<(), SetupError> {
        let sampling = self
            .build_sampling(receiver, cluster)
            .map_err(SamplingFileError::into_io)?;
        let lifecycle = service.lifecycle().clone();

        let grpc_services = GrpcServices::default().with(JaegerCollectorService::new(receiver.clone()));
        let routes = grpc_services
            .into_router(&lifecycle)
            .await
            .merge(sampling.clone().grpc_router());
        let permissions = RoutePermissions::new(jaeger::REQUIRED_PERMISSIONS).and(sampling::REQUIRED_PERMISSIONS);
        let listener = bind(&self.jaeger_grpc).await?;
        service.serve_additional("jaeger-grpc", listener, tls.cloned(), routes, permissions)?;

        let listener = bind(&self.jaeger_http).await?;
        let permissions = RoutePermissions::new(jaeger::REQUIRED_PERMISSIONS);
        service.serve_additional(
            "jaeger-http",
            listener,
            tls.cloned(),
            jaeger::http_router(receiver).merge(sampling.clone().collector_router()),
            permissions,
        )?;

        let grpc_services = GrpcServices::default().with(ZipkinSpanService::new(receiver.clone()));
        // Remove the gRPC fallback. It would handle all other paths, on which the HTTP API accepts spans.
        let grpc_services = grpc_services.into_router(&lifecycle).await.reset_fallback();
        let routes = zipkin::http_router(receiver).merge(grpc_services);
        let listener = bind(&self.zipkin).await?;
        service.serve_additional(
            "zipkin",
            listener,
            tls.cloned(),
            routes,
            RoutePermissions::new(zipkin::REQUIRED_PERMISSIONS),
        )?;

        let listener = bind(&self.sampling).await?;
        let routes = sampling::http_router(sampling);
        let permissions = RoutePermissions::new(sampling::REQUIRED_PERMISSIONS);
        service.serve_additional("sampling", listener, tls.cloned(), routes, permissions)?;

        for (addr, form) in [
            (&self.jaeger_compact, JaegerAgentProtocol::Compact),
            (&self.jaeger_binary, JaegerAgentProtocol::Binary),
        ] {
            if let Some(socket) = bind_udp(addr).await? {
                tracing::info!(listener = "jaeger-agent", ?form, addr = %socket.local_addr()?, "listening");
                service.spawn_server(JaegerUdpAgent::new(form, receiver.clone()).serve(socket, lifecycle.clone()));
            }
        }
        Ok(())
    }

    /// Builds the remote sampling service. With a strategies file, it observes stored spans for adaptive sampling.
    fn build_sampling(
        &self,
        receiver: &SpanReceiver,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<RemoteSamplingService, SamplingFileError> {
        let Some(strategies) = &self.sampling_strategies else {
            return Ok(RemoteSamplingService::with_default_strategy());
        };
        let sampling = RemoteSamplingService::from_file(strategies, self.sampling_probabilities.as_deref(), cluster)?;
        let observer = sampling.clone();
        receiver.set_observer(move |tenant, otlp| observer.record_request(tenant, otlp));
        Ok(sampling)
    }
}

/// Binds a UDP socket in the same way as [`bind`] binds a TCP listener.
async fn bind_udp(addr: &ListenAddr) -> std::io::Result<Option<UdpSocket>> {
    let mut last_error = None;
    for (host, port) in addr.candidates() {
        match UdpSocket::bind((host.as_str(), port)).await {
            Ok(socket) => return Ok(Some(socket)),
            Err(error) => {
                last_error = Some(addr.bind_error(&error));
            }
        }
    }
    last_error.map_or(Ok(None), Err)
}
