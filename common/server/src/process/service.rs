//! The serving phase shared by all binaries: servers with operational endpoints, and graceful shutdown on a signal.

use super::{SetupError, ShutdownSignals, drain_on_signal};
use crate::access::{
    AccessControl, AdminRequestGuard, AllowedHosts, ClusterSecrets, DefaultQueryToken, QueryTokenConfig,
    RoutePermissions,
};
use crate::audit::AuditLog;
use crate::http::{
    ConnectionLimits, CorsPolicy, HttpApp, HttpConfig, HttpListener, ListenerDirectory, MAIN_LISTENER,
    OPERATIONAL_REQUIRED_PERMISSIONS, OperationalState, PathPrefix, RejectedExports, ServerLifecycle, ServerPhase,
    audit_admin_requests, guard_admin_requests, health_router, openapi_router, operational_router, require_admin_token,
    serve,
};
use crate::tenancy::{TenantNameBinder, TenantNameStore, TenantRegistry};
use axum::Router;
use common_base::config::{EffectiveFlags, ListenAddr};
use common_base::reload::HotReloaded;
use common_base::telemetry::MetricsRegistry;
use common_base::tls::ServerTls;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use utoipa::openapi::OpenApi;

/// A process that serves requests until it receives a shutdown signal.
pub struct ServerProcess {
    signals: ShutdownSignals,
    operational: OperationalState,
    prefix: PathPrefix,
    shutdown_delay: Duration,
    tls: Option<ServerTls>,
    access: AccessControl,
    audit: Option<AuditLog>,
    /// Set only if no users are configured.
    admin_guard: Option<Arc<AdminRequestGuard>>,
    allowed_hosts: Arc<AllowedHosts>,
    tenants: Option<HotReloaded<TenantRegistry>>,
    name_binder: Option<Arc<TenantNameBinder>>,
    cors: CorsPolicy,
    rejected_exports: RejectedExports,
    home: Option<&'static str>,
    /// Describes the routes of the main listener, except the operational endpoints.
    openapi: OpenApi,
    limits: ConnectionLimits,
    servers: JoinSet<()>,
    listeners: Arc<ListenerDirectory>,
    metrics_task: JoinHandle<()>,
}

impl ServerProcess {
    /// Installs the signal handlers, but serves nothing yet. With `tls`, the main listener accepts only TLS. `secrets`
    /// are the cluster secrets. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a signal handler cannot be installed, the users file is missing or invalid, or the audit log cannot be
    /// opened.
    pub fn new(
        config: &HttpConfig,
        tls: Option<ServerTls>,
        secrets: ClusterSecrets,
        flags: EffectiveFlags,
        metrics: MetricsRegistry,
    ) -> Result<Self, SetupError> {
        let lifecycle = ServerLifecycle::starting();
        Ok(Self {
            signals: ShutdownSignals::listen()?,
            prefix: config.http_path_prefix.clone(),
            shutdown_delay: config.http_shutdown_delay.as_duration(),
            tls,
            access: config.access.load(secrets)?,
            audit: config.audit.start()?,
            admin_guard: None,
            allowed_hosts: Arc::new(AllowedHosts::load(&config.access.http_host_names)),
            tenants: None,
            name_binder: None,
            rejected_exports: RejectedExports::default(),
            cors: CorsPolicy::default(),
            home: None,
            openapi: OpenApi::default(),
            limits: config.connection_limits(),
            servers: JoinSet::new(),
            listeners: ListenerDirectory::new(metrics.app(), config.http_path_prefix.clone()),
            metrics_task: tokio::spawn(metrics.clone().run_maintenance()),
            operational: OperationalState {
                lifecycle,
                metrics,
                flags: Arc::new(flags),
                has_users: config.access.auth_config.is_some(),
            },
        })
    }

    /// Returns the lifecycle of the process.
    pub fn lifecycle(&self) -> &ServerLifecycle {
        &self.operational.lifecycle
    }

    /// Lets requests refer to tenants by the names in `tenants`, if given.
    pub fn set_tenants(&mut self, tenants: Option<HotReloaded<TenantRegistry>>) {
        self.tenants = tenants;
    }

    /// Keeps the tenant names that no file defines apart, by recording them in `store`. Must be called before any
    /// listener is served.
    pub fn set_tenant_name_store(&mut self, store: Arc<dyn TenantNameStore>) {
        self.name_binder = Some(TenantNameBinder::new(store));
    }

    /// Accepts the admin requests that `admin_guard` admits. Until this is called, admin requests are accepted only
    /// from users with the required permission.
    pub fn set_admin_guard(&mut self, admin_guard: Arc<AdminRequestGuard>) {
        self.admin_guard = Some(admin_guard);
    }

    /// Without users, makes queries require the query token if `config` names a file, or if other hosts can reach one of
    /// the `listeners` that serve them. Call this after [`Self::set_admin_guard`], and before anything else uses
    /// [`Self::access`].
    ///
    /// # Errors
    /// Fails if the token cannot be read or derived.
    pub fn protect_queries(
        &mut self,
        config: &QueryTokenConfig,
        listeners: &[&ListenAddr],
        default: DefaultQueryToken,
    ) -> Result<(), SetupError> {
        if let Some(admin_guard) = &self.admin_guard {
            let is_exposed = listeners.iter().any(|addr| addr.is_exposed());
            self.access = AccessControl::without_users(config, is_exposed, default, admin_guard)?;
        } else if config.anonymous_queries || config.query_token_file.is_some() {
            tracing::warn!("--auth.anonymousQueries and --auth.queryTokenFile have no effect with --auth.config");
        }
        Ok(())
    }

    /// Without users, makes all requests to `routes` require the admin token.
    pub fn require_admin_token(&self, routes: Router) -> Router {
        match &self.admin_guard {
            Some(admin_guard) => require_admin_token(routes, admin_guard.clone()),
            None => routes,
        }
    }

    /// Redirects browsers from the root path of the main listener to `path`.
    pub fn set_home(&mut self, path: &'static str) {
        self.home = Some(path);
    }

    /// Adds `description` to `/openapi.json`. Must be called before [`Self::serve`].
    pub fn add_openapi(&mut self, description: OpenApi) {
        self.openapi.merge(description);
    }

    /// Applies `change` to the limits set by the common flags, for the servers that are started after this call.
    pub fn change_limits(&mut self, change: impl FnOnce(&mut ConnectionLimits)) {
        change(&mut self.limits);
    }

    /// Returns the access control configuration.
    pub fn access(&self) -> &AccessControl {
        &self.access
    }

    /// Returns the metrics of the process.
    pub fn metrics(&self) -> &MetricsRegistry {
        &self.operational.metrics
    }

    /// Returns the export requests that the listeners of this process have recently rejected.
    pub fn rejected_exports(&self) -> &RejectedExports {
        &self.rejected_exports
    }

    /// Returns the tenant names, if they are configured.
    pub fn tenants(&self) -> Option<&HotReloaded<TenantRegistry>> {
        self.tenants.as_ref()
    }

    /// Allows the cross-origin requests that `cors` permits.
    pub fn set_cors(&mut self, cors: CorsPolicy) {
        self.cors = cors;
    }

    /// Serves `routes` and the operational endpoints on the main listener, if it is enabled. `permissions` lists the
    /// access that the routes require.
    ///
    /// # Errors
    /// Fails if the socket has no local address.
    pub fn serve(
        &mut self,
        listener: Option<TcpListener>,
        routes: Router,
        permissions: RoutePermissions,
    ) -> io::Result<()> {
        let routes = operational_router(self.operational.clone())
            .merge(openapi_router(self.metrics().app(), std::mem::take(&mut self.openapi)))
            .merge(routes);
        tracing::trace!(socket = "http", ?routes);
        let app = self.build_app(routes, self.prefix.clone(), permissions, self.tls.is_some());
        self.start(MAIN_LISTENER, listener, self.tls.clone(), app.with_home(self.home))
    }

    /// Serves `routes` and the health endpoints on the sockets of an additional listener, if it has any. `permissions`
    /// lists the access that the routes require.
    ///
    /// # Errors
    /// Fails if the socket has no local address.
    pub fn serve_additional(
        &mut self,
        name: &'static str,
        sockets: impl IntoIterator<Item = TcpListener>,
        tls: Option<ServerTls>,
        routes: Router,
        permissions: RoutePermissions,
    ) -> io::Result<()> {
        let routes = health_router(self.operational.clone()).merge(routes);
        tracing::trace!(socket = name, ?routes);
        let app = self.build_app(routes, PathPrefix::default(), permissions, tls.is_some());
        self.start(name, sockets, tls, app)
    }

    fn start(
        &mut self,
        name: &'static str,
        sockets: impl IntoIterator<Item = TcpListener>,
        tls: Option<ServerTls>,
        app: HttpApp,
    ) -> io::Result<()> {
        let app = app.with_hints(self.listeners.hints_for(name));
        for tcp in sockets {
            let addr = tcp.local_addr()?;
            self.listeners.add(name, addr.port());
            tracing::info!(listener = name, %addr, tls = tls.is_some(), "listening");
            let listener = HttpListener { tcp, tls: tls.clone() };
            self.spawn_server(serve(
                name,
                listener,
                app.clone(),
                self.lifecycle().clone(),
                self.limits,
            ));
        }
        Ok(())
    }

    /// Runs a non-HTTP server and makes [`Self::shutdown`] wait for it. It must finish on its own when the lifecycle
    /// drains.
    pub fn spawn_server(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.servers.spawn(task);
    }

    fn build_app(&self, routes: Router, prefix: PathPrefix, permissions: RoutePermissions, is_tls: bool) -> HttpApp {
        let permissions = permissions.and(OPERATIONAL_REQUIRED_PERMISSIONS);
        let gate = self.access.gate(permissions.clone(), self.tenants.clone());
        let has_users = self.access.has_users();
        let routes = match self.audit {
            Some(_) => audit_admin_requests(routes, permissions.clone()),
            None => routes,
        };
        let routes = if has_users {
            routes
        } else {
            guard_admin_requests(routes, permissions, self.admin_guard.clone())
        };
        // With TLS, browsers verify the host name.
        let allowed_hosts = (!is_tls).then(|| self.allowed_hosts.clone());
        HttpApp::new(routes, prefix)
            .with_auth(
                gate.with_allowed_hosts(allowed_hosts)
                    .with_name_binder(self.name_binder.clone()),
            )
            .with_audit_log(self.audit.clone())
            .with_rejected_exports(self.rejected_exports.clone())
            .with_cors(self.cors.clone())
    }

    /// Waits for SIGTERM or SIGINT, and then for load balancers to notice the shutdown.
    pub async fn wait_for_signal(&mut self) {
        drain_on_signal(&mut self.signals, &self.operational.lifecycle, self.shutdown_delay).await;
    }

    /// Stops accepting connections and waits until the requests in flight have finished.
    pub async fn shutdown(self) {
        self.operational.lifecycle.enter(ServerPhase::Draining);
        self.servers.join_all().await;
        if let Some(audit) = &self.audit {
            audit.flush().await;
        }
        self.metrics_task.abort();
    }
}
