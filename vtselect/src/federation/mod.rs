//! Connects deployments, so that [`vtselect_runner::query::federation`] can run plans on them.
//!
//! | File | Purpose |
//! |---|---|
//! | `service` | Entry point: the routes, and the members of this node |
//! | `settings`, `file`, `storage_nodes` | The configuration, from a file or from the flags of VictoriaTraces |
//! | `client`, `connector`, `credentials` | HTTP requests to another deployment |
//! | `protocol` | The messages of `/select/plan` |
//! | `server` | Runs the plans of other deployments |
//! | `endpoint`, `response`, `health`, `failure` | Sends plans to one URL of a member, and tracks its health |
//! | `nested`, `local_routes` | Warn of members that a result leaves out |
//! | `status` | Reports the health of all members |

mod client;
mod credentials;
mod endpoint;
mod failure;
mod file;
mod health;
mod local_routes;
mod nested;
mod protocol;
mod response;
mod server;
mod service;
mod settings;
mod status;
mod storage_nodes;
#[cfg(test)]
mod tests;

pub(crate) use client::RemoteClient;
pub(crate) use local_routes::warn_of_omitted_members;
pub(crate) use service::FederationService;
pub(crate) use status::FederationOpenApi;
pub(crate) use storage_nodes::{MemberCredentialsConfig, are_members};
