//! The part of a program between its start and its end that all programs share: servers with operational paths, and an
//! orderly end on a signal.

use super::{SetupError, Termination, leave_on_signal};
use crate::access::{Access, ClusterSecrets, Hosts, Needs, Orders};
use crate::audit::Audit;
use crate::config::EffectiveFlags;
use crate::http::{
    App, ConnectionLimits, CrossOrigin, HttpConfig, Lifecycle, OPERATIONAL_REQUIRED_RIGHTS, Operational, PathPrefix,
    Phase, Servers, audit_orders, guard_orders, health_router, operational_router,
};
use crate::reload::Reloaded;
use crate::telemetry::Metrics;
use crate::tenancy::Tenants;
use crate::tls::ServerTls;
use axum::Router;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// A program that serves until it is told to end.
pub struct Service {
    termination: Termination,
    operational: Operational,
    prefix: PathPrefix,
    shutdown_delay: Duration,
    tls: Option<ServerTls>,
    access: Access,
    audit: Option<Audit>,
    /// Where there are no users
    orders: Option<Arc<Orders>>,
    hosts: Arc<Hosts>,
    tenants: Option<Reloaded<Tenants>>,
    cross_origin: CrossOrigin,
    home: Option<&'static str>,
    servers: Servers,
    upkeep: JoinHandle<()>,
}

impl Service {
    /// Takes over the process's signals; serves nothing yet. With `tls`, the first socket speaks nothing else. `secrets` are those
    /// of the program's cluster. To be called within a runtime.
    ///
    /// # Errors
    /// When the system refuses a signal handler, the file of users is missing or bad, or the audit log cannot be opened.
    pub fn new(
        config: &HttpConfig,
        tls: Option<ServerTls>,
        secrets: ClusterSecrets,
        lifecycle: Lifecycle,
        flags: EffectiveFlags,
        metrics: Metrics,
    ) -> Result<Self, SetupError> {
        Ok(Self {
            termination: Termination::listen()?,
            prefix: config.http_path_prefix.clone(),
            shutdown_delay: config.http_shutdown_delay.as_duration(),
            tls,
            access: config.access.access(secrets)?,
            audit: config.audit.start()?,
            orders: None,
            hosts: Arc::new(Hosts::known(&config.access.http_host_names)),
            tenants: None,
            cross_origin: CrossOrigin::default(),
            home: None,
            servers: Servers::new(lifecycle.clone(), config.connection_limits()),
            upkeep: tokio::spawn(metrics.clone().upkeep()),
            operational: Operational {
                lifecycle,
                metrics,
                flags: Arc::new(flags),
            },
        })
    }

    /// The phases of the process.
    pub fn lifecycle(&self) -> &Lifecycle {
        &self.operational.lifecycle
    }

    /// Lets requests name tenants as in `tenants`, if given.
    pub fn set_tenants(&mut self, tenants: Option<Reloaded<Tenants>>) {
        self.tenants = tenants;
    }

    /// Takes the orders that `orders` lets through. Until this is called, the program takes none, but from users with the right.
    pub fn set_orders(&mut self, orders: Arc<Orders>) {
        self.orders = Some(orders);
    }

    /// Sends people who name no path on the program's first socket to this one.
    pub fn set_home(&mut self, path: &'static str) {
        self.home = Some(path);
    }

    /// Servers that start from now on serve within what `change` makes of the limits that the flags of all programs set.
    pub fn change_limits(&mut self, change: impl FnOnce(&mut ConnectionLimits)) {
        self.servers.change_limits(change);
    }

    /// Who may do what.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// What the program has measured.
    pub fn metrics(&self) -> &Metrics {
        &self.operational.metrics
    }

    /// The names of tenants, where they have some.
    pub fn tenants(&self) -> Option<&Reloaded<Tenants>> {
        self.tenants.as_ref()
    }

    /// Lets pages of other sites call what `cross_origin` allows.
    pub fn set_cross_origin(&mut self, cross_origin: CrossOrigin) {
        self.cross_origin = cross_origin;
    }

    /// Serves `routes`, whose paths need `needs`, and the operational paths on the program's first socket, if that is
    /// switched on.
    ///
    /// # Errors
    /// When the socket has no address.
    pub fn serve(&mut self, listener: Option<TcpListener>, routes: Router, needs: Needs) -> io::Result<()> {
        let routes = operational_router(self.operational.clone()).merge(routes);
        tracing::trace!(socket = "http", ?routes);
        let app = self.guarded(routes, self.prefix.clone(), needs, self.tls.is_some());
        self.servers
            .start("http", listener, self.tls.clone(), app.leading_to(self.home))
    }

    /// Serves `routes`, whose paths need `needs`, and the paths of health on another socket, if that is switched on.
    ///
    /// # Errors
    /// When the socket has no address.
    pub fn serve_beside(
        &mut self,
        name: &'static str,
        listener: Option<TcpListener>,
        tls: Option<ServerTls>,
        routes: Router,
        needs: Needs,
    ) -> io::Result<()> {
        let routes = health_router(self.operational.clone()).merge(routes);
        tracing::trace!(socket = name, ?routes);
        let app = self.guarded(routes, PathPrefix::default(), needs, tls.is_some());
        self.servers.start(name, listener, tls, app)
    }

    /// Has [`Self::end`] wait for a server that speaks no HTTP. It has to end by itself when the lifecycle drains.
    pub fn serve_other(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.servers.start_other(work);
    }

    fn guarded(&self, routes: Router, prefix: PathPrefix, needs: Needs, is_tls: bool) -> App {
        let needs = needs.and(OPERATIONAL_REQUIRED_RIGHTS);
        let gate = self.access.gate(needs.clone(), self.tenants.clone());
        let has_users = self.access.has_users();
        let routes = match self.audit {
            Some(_) => audit_orders(routes, needs.clone()),
            None => routes,
        };
        let routes = match has_users {
            true => routes,
            false => guard_orders(routes, needs.clone(), self.orders.clone()),
        };
        // Users show who they are, which no page of another site can; and over TLS browsers check the name.
        let hosts = (!has_users && !is_tls).then(|| self.hosts.clone());
        App::new(routes, prefix)
            .closed_to_other_sites(needs)
            .known_as(hosts)
            .behind(gate)
            .audited(self.audit.clone())
            .sharing(self.cross_origin.clone())
    }

    /// Waits for SIGTERM or SIGINT, and then until load balancers have noticed.
    pub async fn signalled(&mut self) {
        leave_on_signal(&mut self.termination, &self.operational.lifecycle, self.shutdown_delay).await;
    }

    /// Takes no more connections, and waits until requests under way are answered.
    pub async fn end(self) {
        self.operational.lifecycle.enter(Phase::Draining);
        self.servers.ended().await;
        if let Some(audit) = &self.audit {
            audit.flush().await;
        }
        self.upkeep.abort();
    }
}
