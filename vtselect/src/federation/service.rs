//! Connects the configured members to the query runner. Every node has this service, because any can be a member.

use super::credentials::read_text;
use super::endpoint::RemoteEndpoint;
use super::protocol::PLAN_PATH;
use super::settings::{ARCHIVE_NAME, FederationConfigError, FederationSettings, MemberCoverage};
use super::status::{FederationMonitor, MonitoredUrl, get_federation_status};
use super::storage_nodes::{self, MemberCredentialsConfig};
use super::{RemoteClient, file, server};
use crate::archive::Archive;
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::get;
use common_cluster::ClusterView as _;
use common_plan::contract::SpanSource;
use common_server::api::federation::FEDERATION_STATUS_PATH;
use common_server::http::count_requests;
use common_server::rpc::{RemoteClusterView, StorageNodesConfig};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use vtselect_runner::http::track_body_memory;
use vtselect_runner::query::QueryRunner;
use vtselect_runner::query::federation::{
    CrossingBudget, Federation, LOCAL_MEMBER, LocalEndpoint, Member, MemberEndpoint,
};

pub(crate) struct FederationService {
    pub(super) runner: Arc<QueryRunner>,
    storage: Arc<dyn MemberEndpoint>,
    /// Not set in a vtsingle.
    cluster: Arc<OnceLock<Arc<RemoteClusterView>>>,
    connected: OnceLock<ConnectedFederation>,
}

struct ConnectedFederation {
    federation: Arc<Federation>,
    monitor: Arc<FederationMonitor>,
    archive: Option<Arc<Archive>>,
}

impl FederationService {
    pub(crate) fn new(runner: Arc<QueryRunner>, source: Arc<dyn SpanSource>) -> Self {
        let cluster = Arc::new(OnceLock::<Arc<RemoteClusterView>>::new());
        // One process owns a standalone store, so an id of the process identifies it. A stored id would be shared by
        // all clones of a volume.
        let process_id = format!("{:016x}", rand::random::<u64>());
        let own_cluster = cluster.clone();
        let deployment_id = Box::new(move || match own_cluster.get() {
            Some(view) => view.state().map(|state| state.cluster.to_string()),
            None => Some(process_id.clone()),
        });
        Self {
            runner,
            storage: Arc::new(LocalEndpoint { source, deployment_id }),
            cluster,
            connected: OnceLock::new(),
        }
    }

    /// A select node must call this before it connects members or serves requests.
    pub(crate) fn set_cluster(&self, view: Arc<RemoteClusterView>) {
        self.cluster.get_or_init(|| view);
    }

    /// The routes must not be compressed, which would hold back keepalives.
    pub(crate) fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route(PLAN_PATH, get(server::describe).post(server::run_plan))
            .route(FEDERATION_STATUS_PATH, get(get_federation_status))
            .layer(from_fn_with_state(self.runner.body_memory().clone(), track_body_memory))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    /// Must be called within a Tokio runtime.
    pub(crate) fn connect_file(&self, path: &Path) -> Result<(), FederationConfigError> {
        let connected = read_text(path).and_then(|text| self.connect(file::parse(&text)?));
        connected.map_err(|error| error.within("--federation.config"))
    }

    /// Makes each address a member. Must be called within a Tokio runtime.
    pub(crate) fn connect_addresses(
        &self,
        nodes: &StorageNodesConfig,
        credentials: &MemberCredentialsConfig,
    ) -> Result<(), FederationConfigError> {
        let connected = storage_nodes::to_settings(nodes, credentials).and_then(|settings| {
            settings.check_distinct_urls()?;
            self.connect(settings)
        });
        connected.map_err(|error| error.within("--storageNode"))
    }

    fn connect(&self, settings: FederationSettings) -> Result<(), FederationConfigError> {
        let has_storage = self.cluster.get().is_none_or(|view| !view.is_stopped());
        let needs_storage = settings.local.is_some() || settings.archive.is_some();
        if !has_storage && (needs_storage || settings.members.is_empty()) {
            return Err(FederationConfigError::Invalid(
                "a node without storage nodes needs at least one member, and can have neither a local member nor an \
                 archive",
            ));
        }
        if !needs_storage && settings.members.is_empty() {
            return Ok(());
        }
        let mut urls = Vec::new();
        let mut members = Vec::new();
        for member in settings.members {
            let clients = member.mirrors.into_iter();
            let mirrors = clients.map(|client| add_url(&mut urls, &member.name, client, &member.coverage));
            members.push(new_member(&member.name, mirrors.collect(), &member.coverage));
        }
        let archive = settings.archive.map(|archive| {
            let endpoint = add_url(
                &mut urls,
                ARCHIVE_NAME,
                archive.select.clone(),
                &MemberCoverage::default(),
            );
            Arc::new(Archive::new(endpoint, archive.select, archive.insert))
        });
        let local = match &archive {
            Some(archive) => archive.with_live(self.storage.clone()),
            None => self.storage.clone(),
        };
        let local_coverage = settings.local.unwrap_or_default();
        if has_storage {
            members.insert(0, new_member(LOCAL_MEMBER, vec![local.clone()], &local_coverage));
        }
        let connected = self.connected.get_or_init(|| ConnectedFederation {
            federation: Arc::new(Federation::new(members, CrossingBudget::default())),
            monitor: Arc::new(FederationMonitor {
                local,
                local_coverage,
                urls,
            }),
            archive,
        });
        connected.monitor.start();
        self.runner.set_federation(connected.federation.clone());
        Ok(())
    }

    /// Returns the names that a request can select, or none if this deployment is the only member.
    pub(crate) fn member_names(&self) -> Vec<&str> {
        let names = self
            .connected
            .get()
            .map(|connected| connected.federation.member_names());
        names.filter(|names| *names != [LOCAL_MEMBER]).unwrap_or_default()
    }

    pub(crate) fn archive(&self) -> Option<Arc<Archive>> {
        self.connected.get()?.archive.clone()
    }

    pub(super) fn monitor(&self) -> Option<&FederationMonitor> {
        self.connected.get().map(|connected| connected.monitor.as_ref())
    }

    pub(super) fn deployment_id(&self) -> Option<String> {
        self.storage.deployment_id()
    }

    /// Returns the storage of this deployment, together with its archive.
    pub(super) fn local_endpoint(&self) -> Arc<dyn MemberEndpoint> {
        self.monitor().map_or(&self.storage, |monitor| &monitor.local).clone()
    }
}

fn add_url(
    urls: &mut Vec<MonitoredUrl>,
    member: &str,
    client: RemoteClient,
    coverage: &MemberCoverage,
) -> Arc<dyn MemberEndpoint> {
    let endpoint = Arc::new(RemoteEndpoint::new(member, client));
    let mirror = 1 + urls.iter().filter(|url| url.endpoint.member == member).count();
    urls.push(MonitoredUrl {
        endpoint: endpoint.clone(),
        mirror,
        coverage: coverage.clone(),
    });
    endpoint
}

fn new_member(name: &str, mirrors: Vec<Arc<dyn MemberEndpoint>>, coverage: &MemberCoverage) -> Member {
    Member {
        tenants: coverage.tenants.clone(),
        window: coverage.window,
        ..Member::new(name, mirrors)
    }
}
