//! Asks nodes who they are.

use super::Search;
use crate::cluster::core::Core;
use crate::cluster::peer::{Introduction, PeerError};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// How long a peer may take to say who it is.
const PATIENCE: Duration = Duration::from_secs(1);

/// What came of asking.
#[derive(Default)]
pub(super) struct Answers {
    /// By address
    pub(super) answers: BTreeMap<String, Introduction>,
    /// The others, as they were configured, and why
    silent: Vec<String>,
}

impl Answers {
    /// How many peers did not answer.
    pub(super) fn silent_peers(&self) -> usize {
        self.silent.len()
    }

    /// What is to be appended to the reason why a node waits.
    pub(super) fn who_is_silent(&self) -> String {
        match self.silent.as_slice() {
            [] => String::new(),
            silent => format!("; no response from {}", silent.join(", ")),
        }
    }
}

/// Asks all peers.
pub(super) async fn ask_around(core: &Core, search: &Search) -> Answers {
    let resolved = join_all(search.peers.iter().map(|peer| search.names.resolve(peer))).await;
    let unknown = search.peers.iter().zip(&resolved).filter(|(_, addrs)| addrs.is_empty());
    let unknown: Vec<String> = unknown
        .map(|(peer, _)| format!("{peer} (cannot resolve the name)"))
        .collect();
    let by_addr = search.peers.iter().zip(resolved);
    let by_addr = by_addr.flat_map(|(peer, addrs)| addrs.into_iter().map(|addr| (addr, peer.clone())));
    let mut asked = ask_at(core, by_addr.collect()).await;
    asked.silent.extend(unknown);
    asked
}

/// Asks at each address; beside it is what it was configured as.
pub(super) async fn ask_at(core: &Core, addrs: BTreeMap<String, String>) -> Answers {
    let ask = |(addr, name): (String, String)| async move {
        let answer = timeout(PATIENCE, core.whereabouts.directly(&addr).introduce()).await;
        (addr, name, answer)
    };
    let mut asked = Answers::default();
    for (addr, name, answer) in join_all(addrs.into_iter().map(ask)).await {
        let is_own = core.about.addr == name || core.about.addr == addr;
        let shown = match name == addr {
            true => name,
            false => format!("{name} at {addr}"),
        };
        match answer {
            Ok(Ok(introduction)) => drop(asked.answers.insert(addr, introduction)),
            // Its own listener may begin a moment later.
            _ if is_own => {}
            Ok(Err(PeerError::Refused(why))) => asked.silent.push(format!("{shown} (request rejected: {why})")),
            Ok(Err(PeerError::Unreachable(_))) | Err(_) => asked.silent.push(shown),
        }
    }
    asked
}
