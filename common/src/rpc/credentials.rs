//! What every call says of its caller: the protocol's version, the cluster's secret and the cluster.

use super::secrets::{Secret, Secrets, Shown};
use crate::access::ClusterSecrets;
use crate::cluster::{AgreedKey, ClusterId};
use crate::reload::Reloaded;
use crate::tls::{ClientTls, VerifiedClient};
use arc_swap::ArcSwapOption;
use axum::http::{Extensions, HeaderMap};
use ring::hmac;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use subtle::ConstantTimeEq as _;
use tokio::net::lookup_host;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The version of the protocol between nodes. A node speaks with its neighbours in version: those of the release before
/// and of the release after.
pub const PROTOCOL: u32 = 1;

pub(super) const PROTOCOL_KEY: &str = "vt-protocol";
pub(super) const CLUSTER_KEY: &str = "vt-cluster";
const MEMBER_KEY: &str = "vt-member";

/// What a call must say of its caller, beside the secret. What it says must be right in any case.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Demand {
    /// Nothing: it only asks who the node is
    Nothing,
    Protocol,
    /// The cluster too, once this node has one
    Cluster,
}

/// A node's part of what calls say, as a caller and as one who is called. Clones share the cluster's id.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    secrets: Option<Reloaded<Secrets>>,
    /// Who calls without a secret is let in all the same
    secret_is_optional: bool,
    cluster: Arc<OnceLock<ClusterId>>,
    /// Of the members, where this node is one
    members_key: Arc<ArcSwapOption<AgreedKey>>,
    /// For calls to others
    tls: Option<ClientTls>,
    /// Who calls must have shown a certificate
    demands_certificates: bool,
}

impl Credentials {
    /// Without a secret anybody may call, and is called without one.
    pub fn new(secret: Option<Secret>) -> Self {
        Self::with_secrets(secret.map(|secret| Reloaded::from(Secrets::from(secret))))
    }

    pub(super) fn with_secrets(secrets: Option<Reloaded<Secrets>>) -> Self {
        Self {
            secrets,
            ..Self::default()
        }
    }

    /// The same, letting callers in that show no secret if `optional`: while a secret is introduced, some nodes have none yet.
    /// Who shows a wrong one is refused.
    pub fn accepting_no_secret(self, optional: bool) -> Self {
        Self {
            secret_is_optional: optional,
            ..self
        }
    }

    /// The same, calling over TLS if `tls` is given.
    pub fn with_tls(self, tls: Option<ClientTls>) -> Self {
        Self { tls, ..self }
    }

    /// The same, refusing callers whose connection has shown no certificate if `demanded`.
    pub fn demanding_certificates(self, demanded: bool) -> Self {
        Self {
            demands_certificates: demanded,
            ..self
        }
    }

    /// The same before the cluster is known, and for ever: who asks who a node is does not say where it belongs, and may ask anybody,
    /// who must not learn the members' key.
    pub fn stranger(&self) -> Self {
        Self {
            cluster: Arc::default(),
            members_key: Arc::default(),
            ..self.clone()
        }
    }

    /// What all nodes of the cluster know, for the keys that follow from it. Where operators have given them no secret, the members have
    /// one of their own.
    pub fn cluster_secrets(&self) -> ClusterSecrets {
        if let Some(secrets) = self.secrets.clone() {
            return ClusterSecrets::new(move || secrets.load().all());
        }
        let agreed = self.members_key.clone();
        ClusterSecrets::new(move || {
            agreed
                .load()
                .iter()
                .map(|agreed| agreed.key.as_bytes().to_vec())
                .collect()
        })
    }

    /// The node is a member, and the members have this key. Clones know it, too.
    pub fn set_members_key(&self, agreed: Option<&AgreedKey>) {
        let known = self.members_key.load();
        if known.as_deref() != agreed {
            self.members_key.store(agreed.cloned().map(Arc::new));
        }
    }

    /// Checks that a member calls, as far as that can be known.
    ///
    /// # Errors
    /// UNAUTHENTICATED where all members have a key, and the caller does not show it.
    pub(super) fn admit_member(&self, headers: &HeaderMap) -> Result<(), Status> {
        let agreed = self.members_key.load();
        let Some(agreed) = agreed.as_ref().filter(|agreed| agreed.demanded) else {
            return Ok(());
        };
        let expected = shown(agreed);
        let shown = headers
            .get(MEMBER_KEY)
            .map(|value| value.as_bytes())
            .unwrap_or_default();
        match expected.as_bytes().ct_eq(shown).into() {
            true => Ok(()),
            false => Err(Status::unauthenticated(
                "only cluster members may make this request, and the caller did not present the members' key",
            )),
        }
    }

    /// Checks that the caller has proved to be a node of the cluster: by its secret, by a certificate, or by the members' key. For
    /// what deletes, which is not open to all even where everything else is.
    ///
    /// # Errors
    /// UNAUTHENTICATED with the way out.
    pub(super) fn admit_known(&self, headers: &HeaderMap) -> Result<(), Status> {
        let secret = self.secrets.as_ref().map(|secrets| secrets.load().compare(headers));
        let has_key = self.members_key.load().as_ref().is_some_and(|agreed| agreed.demanded);
        let is_member = has_key && self.admit_member(headers).is_ok();
        match matches!(secret, Some(Shown::Known)) || self.demands_certificates || is_member {
            true => Ok(()),
            false => Err(Status::unauthenticated(
                "storage nodes accept erasure and downsampling requests only from authenticated select nodes: set \
                 --cluster.secretFile on all nodes",
            )),
        }
    }

    /// What encrypts calls; `None` for calls without TLS.
    pub(super) fn tls(&self) -> Option<&ClientTls> {
        self.tls.as_ref()
    }

    /// The addresses that `host:port` stands for, as `ip:port`. Over TLS, nodes that are called by them may show certificates for
    /// `host`.
    ///
    /// # Errors
    /// When the name is not known.
    pub async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        let found: Vec<SocketAddr> = lookup_host(addr).await?.collect();
        if let (Some(tls), Some((host, _))) = (&self.tls, addr.rsplit_once(':')) {
            tls.found(host, &found);
        }
        Ok(found.iter().map(ToString::to_string).collect())
    }

    /// Checks a caller's connection.
    ///
    /// # Errors
    /// UNAUTHENTICATED where a certificate is demanded and the caller has shown none.
    pub(super) fn admit_connection(&self, extensions: &Extensions) -> Result<(), Status> {
        if self.demands_certificates && extensions.get::<VerifiedClient>().is_none() {
            return Err(Status::unauthenticated(
                "the caller did not present a client certificate of this cluster",
            ));
        }
        Ok(())
    }

    /// The cluster, once it is known.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// Binds the node to its cluster, for as long as it runs. False if it is bound to another.
    pub fn bind(&self, cluster: ClusterId) -> bool {
        *self.cluster.get_or_init(|| cluster) == cluster
    }

    /// Checks the headers of a call.
    ///
    /// # Errors
    /// UNAUTHENTICATED for strangers, FAILED_PRECONDITION for another protocol or cluster.
    pub(super) fn admit(&self, headers: &HeaderMap, demand: Demand) -> Result<(), Status> {
        let header = |key: &str| headers.get(key).map(|value| value.as_bytes());
        match self.secrets.as_ref().map(|secrets| secrets.load().compare(headers)) {
            None | Some(Shown::Known) => {}
            Some(Shown::Nothing) if self.secret_is_optional => {
                metrics::counter!("vt_calls_without_secret_total").increment(1);
            }
            Some(Shown::Nothing) => return Err(Status::unauthenticated("the caller did not present a cluster secret")),
            Some(Shown::Unknown) => {
                return Err(Status::unauthenticated(
                    "the caller presented a different cluster secret",
                ));
            }
        }
        if demand >= Demand::Protocol {
            check_protocol(header(PROTOCOL_KEY), "the caller")?;
        }
        match (header(CLUSTER_KEY), self.cluster()) {
            (Some(theirs), Some(own)) if theirs != own.to_string().as_bytes() => {
                Err(Status::failed_precondition(format!(
                    "the caller belongs to cluster {}, but this node belongs to {own}",
                    String::from_utf8_lossy(theirs)
                )))
            }
            (None, Some(_)) if demand == Demand::Cluster => Err(Status::failed_precondition(
                "the caller did not send a cluster id: only cluster members may make this request",
            )),
            _ => Ok(()),
        }
    }

    fn stamp(&self, metadata: &mut MetadataMap) {
        metadata.insert(PROTOCOL_KEY, MetadataValue::from(PROTOCOL));
        if let Some(secrets) = &self.secrets {
            secrets.load().stamp(metadata);
        }
        let agreed = self.members_key.load();
        if let Some(mut value) = agreed
            .as_ref()
            .and_then(|agreed| shown(agreed).parse::<MetadataValue<Ascii>>().ok())
        {
            value.set_sensitive(true);
            metadata.insert(MEMBER_KEY, value);
        }
        if let Some(value) = self.cluster().and_then(|cluster| cluster.to_string().parse().ok()) {
            metadata.insert(CLUSTER_KEY, value);
        }
    }
}

/// What a member shows. Keys that follow from the same one for other purposes cannot be had from it.
fn shown(agreed: &AgreedKey) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, agreed.key.as_bytes());
    hex::encode(hmac::sign(&key, b"member"))
}

/// Credentials as a client adds them to its calls.
#[derive(Clone, Debug, Default)]
pub struct Speaking(pub Credentials);

impl Interceptor for Speaking {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.0.stamp(request.metadata_mut());
        Ok(request)
    }
}

/// An error for versions that do not understand each other; `who` has said `version`.
pub(super) fn check_protocol(version: Option<&[u8]>, who: &str) -> Result<(), Status> {
    let version =
        version.ok_or_else(|| Status::failed_precondition(format!("{who} does not use the storage node protocol")))?;
    let number = std::str::from_utf8(version)
        .ok()
        .and_then(|text| text.parse::<u32>().ok());
    match number {
        Some(number) if number.abs_diff(PROTOCOL) <= 1 => Ok(()),
        _ => Err(Status::failed_precondition(format!(
            "{who} uses protocol version {}, and this node uses {PROTOCOL}: they may differ by at most one",
            String::from_utf8_lossy(version)
        ))),
    }
}

/// Checks the metadata of an answer.
///
/// # Errors
/// FAILED_PRECONDITION if the node does not speak this protocol.
pub(super) fn check_answer(metadata: &MetadataMap) -> Result<(), Status> {
    check_protocol(
        metadata.get(PROTOCOL_KEY).map(|value| value.as_bytes()),
        "the storage node",
    )
}
