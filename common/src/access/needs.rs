//! What requests need, by their paths.

use axum::http::Method;
use serde::Deserialize;

/// What a user may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// Send spans
    Insert,
    /// Ask about spans
    Select,
    /// Read the program's metrics
    Metrics,
    /// All that is about the program and its cluster
    Admin,
    /// Erase spans. No other right includes it
    Erase,
}

impl Right {
    /// Whether it holds in some tenants, and not for the whole program.
    pub(super) fn is_in_tenants(self) -> bool {
        matches!(self, Self::Insert | Self::Select | Self::Erase)
    }
}

/// What a request needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Right(Right),
    /// [`Right::Select`], and the request may ask about several tenants together: [`crate::tenancy::OtherTenants`]
    SelectTogether,
    /// [`Right::Admin`]. Where there are no users, everybody may have it done: it does no harm
    Upkeep,
    /// [`Right::Admin`], for an order that an operator gives to all members of a cluster, one by one
    OrderToAll,
    /// Health: credentials of any user, unless the file opens it
    Health,
    /// Nothing to hide
    Nothing,
    /// Calls between nodes, which have a guard of their own
    Nodes,
}

impl Need {
    /// Whether it is for operators.
    pub(super) fn is_for_operators(self) -> bool {
        matches!(
            self,
            Self::Right(Right::Admin | Right::Erase) | Self::Upkeep | Self::OrderToAll
        )
    }

    /// Whether a request with this method changes or deletes something that is for operators.
    pub fn is_order(self, method: &Method) -> bool {
        let only_asks = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        self.is_for_operators() && self != Self::Upkeep && !only_asks
    }
}

/// What the paths of a listener need. What is not listed needs [`Right::Admin`].
#[derive(Clone, Debug, Default)]
pub struct Needs(Vec<(&'static str, Need)>);

impl Needs {
    /// For paths and all below them.
    pub fn of(paths: &[(&'static str, Need)]) -> Self {
        Self(paths.to_vec())
    }

    /// These and `others`.
    pub fn and(mut self, others: &[(&'static str, Need)]) -> Self {
        self.0.extend_from_slice(others);
        self
    }

    /// What a request for `path` needs: the longest of the listed paths counts.
    pub fn at(&self, path: &str) -> Need {
        self.listed(path).map_or(Need::Right(Right::Admin), |(_, need)| need)
    }

    /// The longest of the listed paths that `path` is or lies below, and what it needs.
    pub fn listed(&self, path: &str) -> Option<(&'static str, Need)> {
        let is_below = |listed: &str| match path.strip_prefix(listed) {
            Some(rest) => rest.is_empty() || rest.starts_with('/'),
            None => false,
        };
        let listed = self.0.iter().filter(|(listed, _)| is_below(listed));
        listed.max_by_key(|(listed, _)| listed.len()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changes_something_for_operators_is_an_order() {
        let admin = Need::Right(Right::Admin);
        for (need, method, expected) in [
            (admin, Method::POST, true),
            (admin, Method::DELETE, true),
            (admin, Method::GET, false),
            (Need::OrderToAll, Method::POST, true),
            (Need::Upkeep, Method::POST, false),
            (Need::Right(Right::Insert), Method::POST, false),
        ] {
            assert_eq!(need.is_order(&method), expected, "{need:?} {method}");
        }
    }

    #[test]
    fn the_longest_path_counts_and_what_is_not_listed_is_for_admins() {
        let needs = Needs::of(&[("/select", Need::Right(Right::Select))]).and(&[("/select/open", Need::Nothing)]);
        assert_eq!(needs.at("/select/logsql/query"), Need::Right(Right::Select));
        assert_eq!(needs.at("/select"), Need::Right(Right::Select));
        assert_eq!(needs.at("/select/open/x"), Need::Nothing);
        for other in ["/selected", "/", "", "/internal/force_flush", "/SELECT/x", "/%73elect"] {
            assert_eq!(needs.at(other), Need::Right(Right::Admin), "{other}");
        }
    }
}
