//! The metadata that identifies the caller of every RPC: protocol version, cluster secret and cluster id.

use super::secrets::{SecretMatch, SharedSecret, SharedSecretSet};
use crate::access::ClusterSecrets;
use arc_swap::ArcSwapOption;
use axum::http::{Extensions, HeaderMap, Uri};
use common_base::dns;
use common_base::reload::HotReloaded;
use common_base::tls::{ClientTls, VerifiedClient};
use common_cluster::{ClusterId, ClusterState, MembersKeyState, NodeId};
use parking_lot::RwLock;
use ring::hmac;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq as _;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The version of the protocol between nodes. A node also works with the adjacent versions, those of the previous and
/// the next release.
pub const PROTOCOL_VERSION: u32 = 1;

pub(super) const PROTOCOL_HEADER: &str = "vt-protocol";
pub(super) const CLUSTER_HEADER: &str = "vt-cluster";
const MEMBER_HEADER: &str = "vt-member";
const SEVERAL_CLUSTERS_HEADER: &str = "vt-several-clusters";

/// How long a caller's report of several clusters counts. It repeats the report every few seconds.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);

/// The metadata that a call must include in addition to the secret. A cluster id that is included must always match.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RequiredMetadata {
    /// No metadata, because the call only asks for the node's identity.
    Nothing,
    Protocol,
    /// The protocol version, and the cluster id once this node has one.
    Cluster,
}

/// The credentials that a node sends as a client and verifies as a server. Clones share the cluster id.
#[derive(Clone, Debug, Default)]
pub struct NodeCredentials {
    secrets: Option<HotReloaded<SharedSecretSet>>,
    /// True if callers without a secret are accepted anyway.
    secret_is_optional: bool,
    cluster: Arc<RwLock<Option<ClusterId>>>,
    /// The key shared by the cluster members, if this node is a member.
    members_key: Arc<ArcSwapOption<MembersKeyState>>,
    /// The `name:port` addresses of the other members, if this node is a member.
    other_members: Arc<RwLock<BTreeSet<String>>>,
    /// TLS settings for outgoing calls.
    tls: Option<ClientTls>,
    /// True if callers must present a client certificate.
    requires_certificates: bool,
    /// True if outgoing calls report that this node is configured with storage nodes of several clusters.
    reports_several_clusters: bool,
    /// When an authenticated caller last reported that.
    several_clusters_reported_at: Arc<RwLock<Option<Instant>>>,
}

impl NodeCredentials {
    /// Without a secret, all callers are accepted and outgoing calls carry no secret.
    pub fn new(secret: Option<SharedSecret>) -> Self {
        Self::with_secrets(secret.map(|secret| HotReloaded::from(SharedSecretSet::from(secret))))
    }

    pub(super) fn with_secrets(secrets: Option<HotReloaded<SharedSecretSet>>) -> Self {
        Self {
            secrets,
            ..Self::default()
        }
    }

    /// If `optional` is true, accepts callers that send no secret, because some nodes have none yet while a secret is
    /// being rolled out. A wrong secret is still rejected.
    pub fn with_optional_secret(self, optional: bool) -> Self {
        Self {
            secret_is_optional: optional,
            ..self
        }
    }

    /// Makes outgoing calls over TLS if `tls` is given.
    pub fn with_tls(self, tls: Option<ClientTls>) -> Self {
        Self { tls, ..self }
    }

    /// If `required` is true, rejects callers whose connection presented no client certificate.
    pub fn with_required_certificates(self, required: bool) -> Self {
        Self {
            requires_certificates: required,
            ..self
        }
    }

    /// Returns a copy that never has the cluster id or the members' key. It is used to ask a node for its identity:
    /// such a call does not name a cluster, and may go to any node, which must not learn the members' key.
    pub fn without_membership(&self) -> Self {
        Self {
            cluster: Arc::default(),
            members_key: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns a copy whose calls report that this node is configured with storage nodes of several clusters.
    pub(super) fn reporting_several_clusters(&self) -> Self {
        Self {
            reports_several_clusters: true,
            ..self.clone()
        }
    }

    /// Records such a report of an admitted call. Only an authenticated caller is believed, because the warning advises
    /// the operator to empty nodes.
    pub(super) fn record_report(&self, headers: &HeaderMap) {
        if headers.contains_key(SEVERAL_CLUSTERS_HEADER) && self.check_authenticated(headers).is_ok() {
            *self.several_clusters_reported_at.write() = Some(Instant::now());
        }
    }

    /// True if a caller is configured with this node and with nodes of another cluster.
    pub fn has_caller_with_several_clusters(&self) -> bool {
        let reported_at = *self.several_clusters_reported_at.read();
        reported_at.is_some_and(|time| time.elapsed() < REPORT_LIFETIME)
    }

    /// Returns the secrets that all nodes of the cluster share, for deriving other keys. If no secret is configured,
    /// the members' key is used.
    pub fn cluster_secrets(&self) -> ClusterSecrets {
        if let Some(secrets) = self.secrets.clone() {
            return ClusterSecrets::new(move || secrets.load().all());
        }
        let member_key = self.members_key.clone();
        ClusterSecrets::new(move || {
            member_key
                .load()
                .iter()
                .map(|member_key| member_key.key.as_bytes().to_vec())
                .collect()
        })
    }

    /// Sets the key that this node shares with the other members. Clones see it too.
    pub fn set_members_key(&self, member_key: Option<&MembersKeyState>) {
        let current = self.members_key.load();
        if current.as_deref() != member_key {
            self.members_key.store(member_key.cloned().map(Arc::new));
        }
    }

    /// Records the names of the members other than this node, and starts to resolve the new ones. A node may first need
    /// another one for an election, when there is no time to wait for a name server.
    pub fn set_other_members(&self, state: &ClusterState, own_id: NodeId, own_addr: &str) {
        let mut addrs = BTreeSet::new();
        for member in state.members.values() {
            if member.id != own_id
                && member.addr != own_addr
                && let Some((host, _)) = dns::split_address(&member.addr).filter(|(host, _)| dns::is_name(host))
            {
                dns::prefetch(host);
                addrs.insert(member.addr.clone());
            }
        }
        *self.other_members.write() = addrs;
    }

    /// Checks that a call is not meant for another member. That happens if this node has taken over the member's IP
    /// address, and the caller has not resolved the name since. A write would then count for a replica that lacks it.
    ///
    /// # Errors
    /// UNAVAILABLE if the call is addressed to the name of another member.
    pub(super) fn check_recipient(&self, uri: &Uri) -> Result<(), Status> {
        match uri.authority() {
            Some(addr) if self.other_members.read().contains(addr.as_str()) => Err(Status::unavailable(format!(
                "{addr} resolves to the address of another storage node"
            ))),
            _ => Ok(()),
        }
    }

    /// Checks that the caller is a cluster member, as far as that can be verified.
    ///
    /// # Errors
    /// UNAUTHENTICATED if all members have the key and the caller does not present it.
    pub(super) fn check_member(&self, headers: &HeaderMap) -> Result<(), Status> {
        let member_key = self.members_key.load();
        let Some(member_key) = member_key.as_ref().filter(|member_key| member_key.enforced) else {
            return Ok(());
        };
        let expected = member_token(member_key);
        let presented = headers
            .get(MEMBER_HEADER)
            .map(|value| value.as_bytes())
            .unwrap_or_default();
        if expected.as_bytes().ct_eq(presented).into() {
            Ok(())
        } else {
            Err(Status::unauthenticated(
                "only cluster members may make this request, and the caller did not present the members' key",
            ))
        }
    }

    /// Checks that the caller has authenticated as a node of the cluster, with the secret, a certificate or the
    /// members' key. Calls that delete data require this even if all other calls are open.
    ///
    /// # Errors
    /// UNAUTHENTICATED, with a message that explains the fix.
    pub(super) fn check_authenticated(&self, headers: &HeaderMap) -> Result<(), Status> {
        let secret = self.secrets.as_ref().map(|secrets| secrets.load().compare(headers));
        let has_key = self
            .members_key
            .load()
            .as_ref()
            .is_some_and(|member_key| member_key.enforced);
        let is_member = has_key && self.check_member(headers).is_ok();
        if matches!(secret, Some(SecretMatch::Valid)) || self.requires_certificates || is_member {
            Ok(())
        } else {
            Err(Status::unauthenticated(
                "storage nodes accept erasure and downsampling requests only from authenticated select nodes: set \
                 --cluster.secretFile on all nodes",
            ))
        }
    }

    /// The TLS settings for outgoing calls, or `None` for plaintext.
    pub(super) fn tls(&self) -> Option<&ClientTls> {
        self.tls.as_ref()
    }

    /// Resolves `host:port` to a list of `ip:port` addresses. With TLS, the nodes at those addresses may then present
    /// certificates for `host`.
    ///
    /// # Errors
    /// Fails if the name cannot be resolved.
    pub async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        let (host, port) = dns::split_address(addr).ok_or(io::ErrorKind::InvalidInput)?;
        let found = dns::resolve(host, port).await?;
        if let Some(tls) = &self.tls {
            tls.record_resolved(host, &found);
        }
        Ok(found.iter().map(ToString::to_string).collect())
    }

    /// Checks the caller's connection.
    ///
    /// # Errors
    /// UNAUTHENTICATED if a client certificate is required and the caller presented none.
    pub(super) fn check_connection(&self, extensions: &Extensions) -> Result<(), Status> {
        if self.requires_certificates && extensions.get::<VerifiedClient>().is_none() {
            return Err(Status::unauthenticated(
                "the caller did not present a client certificate of this cluster",
            ));
        }
        Ok(())
    }

    /// The cluster id, once it is known.
    pub fn cluster(&self) -> Option<ClusterId> {
        *self.cluster.read()
    }

    /// Binds the node to a cluster. Returns false if it is already bound to another cluster.
    pub fn bind(&self, cluster: ClusterId) -> bool {
        *self.cluster.write().get_or_insert(cluster) == cluster
    }

    /// Like [`Self::bind`], but replaces an earlier id. A restored storage node starts with a provisional one.
    pub fn rebind(&self, cluster: ClusterId) {
        *self.cluster.write() = Some(cluster);
    }

    /// Checks the headers of a call.
    ///
    /// # Errors
    /// UNAUTHENTICATED for a missing or wrong secret, and FAILED_PRECONDITION for an incompatible protocol or a
    /// different cluster.
    pub(super) fn check_headers(&self, headers: &HeaderMap, required: RequiredMetadata) -> Result<(), Status> {
        let header = |key: &str| headers.get(key).map(|value| value.as_bytes());
        match self.secrets.as_ref().map(|secrets| secrets.load().compare(headers)) {
            None | Some(SecretMatch::Valid) => {}
            Some(SecretMatch::Missing) if self.secret_is_optional => {
                metrics::counter!("vt_calls_without_secret_total").increment(1);
            }
            Some(SecretMatch::Missing) => {
                return Err(Status::unauthenticated("the caller did not present a cluster secret"));
            }
            Some(SecretMatch::Invalid) => {
                return Err(Status::unauthenticated(
                    "the caller presented a different cluster secret",
                ));
            }
        }
        if required >= RequiredMetadata::Protocol {
            check_protocol(header(PROTOCOL_HEADER), "the caller")?;
        }
        match (header(CLUSTER_HEADER), self.cluster()) {
            (Some(caller_cluster), Some(local_cluster)) if caller_cluster != local_cluster.to_string().as_bytes() => {
                Err(Status::failed_precondition(format!(
                    "the caller belongs to cluster {}, but this node belongs to {local_cluster}",
                    String::from_utf8_lossy(caller_cluster)
                )))
            }
            (None, Some(_)) if required == RequiredMetadata::Cluster => Err(Status::failed_precondition(
                "the caller did not send a cluster id: only cluster members may make this request",
            )),
            _ => Ok(()),
        }
    }

    fn add_to_metadata(&self, metadata: &mut MetadataMap) {
        metadata.insert(PROTOCOL_HEADER, MetadataValue::from(PROTOCOL_VERSION));
        if let Some(secrets) = &self.secrets {
            secrets.load().add_to_metadata(metadata);
        }
        let member_key = self.members_key.load();
        if let Some(mut value) = member_key
            .as_ref()
            .and_then(|member_key| member_token(member_key).parse::<MetadataValue<Ascii>>().ok())
        {
            value.set_sensitive(true);
            metadata.insert(MEMBER_HEADER, value);
        }
        if let Some(value) = self.cluster().and_then(|cluster| cluster.to_string().parse().ok()) {
            metadata.insert(CLUSTER_HEADER, value);
        }
        if self.reports_several_clusters {
            metadata.insert(SEVERAL_CLUSTERS_HEADER, MetadataValue::from_static("true"));
        }
    }
}

/// Returns the token that a member presents. It does not reveal other keys that are derived from the same key.
fn member_token(member_key: &MembersKeyState) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, member_key.key.as_bytes());
    hex::encode(hmac::sign(&key, b"member"))
}

/// A client interceptor that adds the credentials to every call.
#[derive(Clone, Debug, Default)]
pub struct CredentialsInterceptor(pub NodeCredentials);

impl Interceptor for CredentialsInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.0.add_to_metadata(request.metadata_mut());
        Ok(request)
    }
}

/// Fails if the protocol `version` sent by `peer` is incompatible with this node's.
pub(super) fn check_protocol(version: Option<&[u8]>, peer: &str) -> Result<(), Status> {
    let version =
        version.ok_or_else(|| Status::failed_precondition(format!("{peer} does not use the storage node protocol")))?;
    let number = std::str::from_utf8(version)
        .ok()
        .and_then(|text| text.parse::<u32>().ok());
    match number {
        Some(number) if number.abs_diff(PROTOCOL_VERSION) <= 1 => Ok(()),
        _ => Err(Status::failed_precondition(format!(
            "{peer} uses protocol version {}, and this node uses {PROTOCOL_VERSION}: they may differ by at most one",
            String::from_utf8_lossy(version)
        ))),
    }
}

/// Checks the metadata of a response.
///
/// # Errors
/// FAILED_PRECONDITION if the node does not use a compatible protocol.
pub(super) fn check_response(metadata: &MetadataMap) -> Result<(), Status> {
    check_protocol(
        metadata.get(PROTOCOL_HEADER).map(|value| value.as_bytes()),
        "the storage node",
    )
}
