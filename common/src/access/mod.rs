//! Who may do what: users with their rights and tenants out of one file, providers that vouch for others, and the gate in front of
//! all routes that asks for them. It knows no path: each part of the product says what its paths need ([`Needs`]).
//!
//! Without a file everybody may send spans and read, but who gives orders has to show the operator's token ([`Orders`]).

mod browsers;
mod cluster_secrets;
mod config;
mod credentials;
mod cross_site;
mod file;
mod gate;
mod hosts;
mod needs;
mod operator;
mod orders;
mod passwords;
mod providers;
mod refusal;
mod sessions;
mod user;
mod users;

pub use browsers::{NotSignedIn, SignedOut, WaysIn};
pub use cluster_secrets::ClusterSecrets;
pub use config::{Access, AccessConfig, AccessError};
pub use cross_site::is_cross_site;
pub(crate) use cross_site::refuse_cross_site;
pub use gate::Gate;
pub use hosts::{HostName, HostNameError, Hosts};
pub use needs::{Need, Needs, Right};
pub use operator::{NoOperatorToken, OPERATOR_CHALLENGE, OPERATOR_FILE, OPERATOR_HANDSHAKE, OperatorToken};
pub use orders::Orders;
pub use providers::{ProviderError, Redirect, SignedIn};
pub use user::{UserName, Visitor};
