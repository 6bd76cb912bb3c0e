//! Checks that a server stores the spans of a workload.

use super::read_back::{JaegerResponse, collect, found_by_id, query_traces};
use super::{DAY, MAX_TRACES, RequestEntry, RequestState, SpanIds, Workload};
use crate::process::Client;
use serde::Deserialize as _;
use std::collections::{BTreeMap, HashMap};

impl Workload {
    /// Checks, by id and by search, that the server has each span of each acknowledged request exactly once, and every
    /// other request either completely or not at all. Records which of the latter are stored. No requests may be sent
    /// during the check.
    ///
    /// # Panics
    /// If the check fails.
    pub fn check(&self, server: &Client) {
        let mut history = self.lock_history();
        let found = found_by_id(server, &history);
        for (key, entry) in history.iter_mut() {
            let present = count_present(&found, entry);
            let total = entry.spans.len();
            match entry.state {
                RequestState::Acknowledged | RequestState::Found => {
                    assert_eq!(present, total, "spans of request {key:x} ({:?})", entry.state);
                }
                RequestState::Absent => assert_eq!(present, 0, "spans of request {key:x}, which was absent before"),
                RequestState::Sent if present == total => entry.state = RequestState::Found,
                RequestState::Sent => {
                    assert_eq!(
                        present, 0,
                        "spans of {total} of request {key:x}, which was not acknowledged"
                    );
                    entry.state = RequestState::Absent;
                }
            }
        }
        assert_eq!(
            found.len(),
            stored_spans(&history),
            "a lookup by id found spans that were never sent"
        );
        assert!(
            found == self.found_by_search(server),
            "the search returned different spans"
        );
        check_one(server, &history);
        self.check_service(server, !found.is_empty());
    }

    /// Checks, by search only, that the server has each span of each stored request exactly once, and no other spans.
    /// No requests may be sent during the check.
    ///
    /// # Panics
    /// If the check fails.
    pub fn check_by_search(&self, server: &Client) {
        let history = self.lock_history();
        let found = self.found_by_search(server);
        for (key, entry) in history.iter().filter(|(_, entry)| entry.is_stored()) {
            assert_eq!(
                count_present(&found, entry),
                entry.spans.len(),
                "spans of request {key:x}"
            );
        }
        assert_eq!(found.len(), stored_spans(&history), "found spans that were never sent");
    }

    /// Returns the number of acknowledged spans that the server lacks.
    pub fn missing_spans(&self, server: &Client) -> usize {
        let history = self.lock_history();
        let found = found_by_id(server, &history);
        let stored = history.values().filter(|entry| entry.is_stored());
        stored
            .map(|entry| entry.spans.len() - count_present(&found, entry))
            .sum()
    }

    /// Like [`Self::check`], for a workload that retention may have dropped entirely. Returns true if it was dropped.
    ///
    /// # Panics
    /// If only some spans are present, or a span is duplicated.
    pub fn check_complete_or_dropped(&self, server: &Client) -> bool {
        let found = found_by_id(server, &self.lock_history());
        if !found.is_empty() {
            self.check(server);
        }
        found.is_empty()
    }

    fn found_by_search(&self, server: &Client) -> HashMap<u64, u128> {
        let service = self.service();
        let end = (self.now + DAY) / 1_000;
        let query = format!("service={service}&start=0&end={end}&limit={MAX_TRACES}");
        let mut found = HashMap::new();
        collect(query_traces(server, &query), &mut found);
        found
    }

    /// Checks one trace and the list of services. The workload may keep running.
    ///
    /// # Panics
    /// If either is missing.
    pub fn check_one(&self, server: &Client) {
        check_one(server, &self.lock_history());
        self.check_service(server, true);
    }

    fn check_service(&self, server: &Client, expected: bool) {
        let services = server.get_json("/select/jaeger/api/services");
        let services = services["data"].as_array().expect("services");
        let listed = services.iter().any(|service| *service == *self.service());
        assert_eq!(listed, expected, "{} among {services:?}", self.service());
    }
}

fn count_present(found: &HashMap<u64, u128>, entry: &RequestEntry) -> usize {
    let is_present = |ids: &&SpanIds| found.get(&ids.span) == Some(&ids.trace);
    entry.spans.iter().filter(is_present).count()
}

pub(super) fn stored_spans(history: &BTreeMap<u64, RequestEntry>) -> usize {
    let stored = history.values().filter(|entry| entry.is_stored());
    stored.map(|entry| entry.spans.len()).sum()
}

/// Checks that one stored trace can be fetched by its URL path.
fn check_one(server: &Client, history: &BTreeMap<u64, RequestEntry>) {
    let stored = history.values().find(|entry| entry.is_stored());
    if let Some(ids) = stored.and_then(|entry| entry.spans.first()) {
        let mut found = HashMap::new();
        let response = server.get_json(&format!("/select/jaeger/api/traces/{:032x}", ids.trace));
        collect(JaegerResponse::deserialize(response).expect("traces"), &mut found);
        assert_eq!(found.get(&ids.span), Some(&ids.trace), "a trace by its path");
    }
}
