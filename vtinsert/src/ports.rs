//! Ports of their own for the protocols of Jaeger and Zipkin: their clients know these by number.

use crate::jaeger::{self, Agent, AgentForm, CollectorService};
use crate::receiver::Receiver;
use crate::sampling::{self, Sampling, SamplingFileError};
use crate::zipkin::{self, ZipkinService};
use clap::Args;
use common::access::Needs;
use common::cluster::ClusterView;
use common::config::ListenAddr;
use common::http::{GrpcServices, bind};
use common::process::{Service, SetupError};
use common::tls::ServerTls;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::UdpSocket;

/// Flags of the receivers for other protocols than OTLP.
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
    /// Serves what is switched on. With `tls`, its ports for HTTP and gRPC speak nothing else. In a `cluster`, sampling goes by what
    /// all of its insert nodes take.
    ///
    /// # Errors
    /// When a socket cannot be bound, or the file of strategies cannot be read.
    pub async fn serve(
        &self,
        service: &mut Service,
        tls: Option<&ServerTls>,
        receiver: &Arc<Receiver>,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<(), SetupError> {
        let sampling = self.sampling(receiver, cluster).map_err(SamplingFileError::into_io)?;
        let lifecycle = service.lifecycle().clone();

        let spans = GrpcServices::default().with(CollectorService::new(receiver.clone()));
        let routes = spans
            .into_router(&lifecycle)
            .await
            .merge(sampling.clone().grpc_router());
        let needs = Needs::of(jaeger::REQUIRED_RIGHTS).and(sampling::REQUIRED_RIGHTS);
        let listener = bind(&self.jaeger_grpc).await?;
        service.serve_beside("jaeger-grpc", listener, tls.cloned(), routes, needs)?;

        let listener = bind(&self.jaeger_http).await?;
        let needs = Needs::of(jaeger::REQUIRED_RIGHTS);
        service.serve_beside(
            "jaeger-http",
            listener,
            tls.cloned(),
            jaeger::http_router(receiver).merge(sampling.clone().collector_router()),
            needs,
        )?;

        let spans = GrpcServices::default().with(ZipkinService::new(receiver.clone()));
        // The services of gRPC would answer at all other paths, where the HTTP API takes spans.
        let spans = spans.into_router(&lifecycle).await.reset_fallback();
        let routes = zipkin::http_router(receiver).merge(spans);
        let listener = bind(&self.zipkin).await?;
        service.serve_beside(
            "zipkin",
            listener,
            tls.cloned(),
            routes,
            Needs::of(zipkin::REQUIRED_RIGHTS),
        )?;

        let listener = bind(&self.sampling).await?;
        let (routes, needs) = (sampling::http_router(sampling), Needs::of(sampling::REQUIRED_RIGHTS));
        service.serve_beside("sampling", listener, tls.cloned(), routes, needs)?;

        for (addr, form) in [
            (&self.jaeger_compact, AgentForm::Compact),
            (&self.jaeger_binary, AgentForm::Binary),
        ] {
            if let Some(socket) = bind_udp(addr).await? {
                tracing::info!(listener = "jaeger-agent", ?form, addr = %socket.local_addr()?, "listening");
                service.serve_other(Agent::new(form, receiver.clone()).serve(socket, lifecycle.clone()));
            }
        }
        Ok(())
    }

    /// What SDKs are told. A file of strategies may have it depend on the spans that are stored.
    fn sampling(
        &self,
        receiver: &Receiver,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<Sampling, SamplingFileError> {
        let Some(strategies) = &self.sampling_strategies else {
            return Ok(Sampling::fixed());
        };
        let sampling = Sampling::from_file(strategies, self.sampling_probabilities.as_deref(), cluster)?;
        let rates = sampling.clone();
        receiver.observe(move |tenant, otlp| rates.saw(tenant, otlp));
        Ok(sampling)
    }
}

/// As [`bind`] does for TCP.
async fn bind_udp(addr: &ListenAddr) -> std::io::Result<Option<UdpSocket>> {
    let mut failed = None;
    for (host, port) in addr.candidates() {
        match UdpSocket::bind((host.as_str(), port)).await {
            Ok(socket) => return Ok(Some(socket)),
            Err(error) => {
                failed = Some(addr.cannot_listen(&error));
            }
        }
    }
    failed.map_or(Ok(None), Err)
}
