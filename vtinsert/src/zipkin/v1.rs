//! What both forms of version 1 mean: annotations of two letters say the kind and the times of a span, and whose it is.

use super::convention::status_named;
use super::shared::SharedIds;
use super::span::Draft;
use crate::translate::{RequestBuilder, Tag, TagValue};
use common::ids::{SpanId, TraceId};
use common::span::repeats::FINISH;
use common::span::{SpanKind, StatusCode};
use std::iter;

/// A span as it was sent.
#[derive(Default)]
pub(super) struct Span<'a> {
    pub(super) draft: Draft<'a>,
    pub(super) annotations: Vec<Annotation<'a>>,
    pub(super) binary: Vec<Binary<'a>>,
}

pub(super) struct Annotation<'a> {
    /// Microseconds since 1970
    pub(super) time: u64,
    pub(super) value: &'a [u8],
    pub(super) host: Option<Host<'a>>,
}

/// An annotation with a key.
pub(super) struct Binary<'a> {
    pub(super) tag: Tag<'a>,
    pub(super) host: Option<Host<'a>>,
}

/// A process, as texts.
#[derive(Clone, Copy, Default)]
pub(super) struct Host<'a> {
    pub(super) service: &'a [u8],
    pub(super) ipv4: &'a [u8],
    pub(super) ipv6: &'a [u8],
    pub(super) port: &'a [u8],
}

const UNKNOWN: &[u8] = b"unknown-service";

impl<'a> Span<'a> {
    pub(super) fn add_to(mut self, shared: &SharedIds, request: &mut RequestBuilder) {
        let is_shared = self.shared_id().is_some();
        shared.separate(&mut self.draft, is_shared);
        let first = self.annotations.iter().find_map(|of| kind(of.value));
        self.draft.kind = first.unwrap_or_default();
        self.set_times();
        self.set_resource();
        for of in &self.binary {
            match (of.tag.key, of.host) {
                // It has no value but `true`: the host is what it tells.
                (_, Some(host)) if is_address(of) => self.draft.tags.extend(peer(host)),
                (b"lc", _) => self
                    .draft
                    .tags
                    .push(text(b"component", of.tag.value.text().unwrap_or_default())),
                _ => self.draft.tags.push(of.tag),
            }
        }
        self.draft.status = status(&mut self.draft);
        let events = self.annotations.iter().filter(|of| kind(of.value).is_none());
        self.draft.annotations = events.map(|of| (of.time, of.value)).collect();
        let finish = self.lone_end().map(|time| (time, FINISH.as_bytes()));
        self.draft.annotations.extend(finish);
        self.draft.add_to(request);
    }

    /// The trace and the id, if it is one that client and server share. No field says so, but the time of such a span is the
    /// client's to tell.
    pub(super) fn shared_id(&self) -> Option<(TraceId, SpanId)> {
        let has = |name: &[u8]| self.annotations.iter().any(|of| of.value == name);
        let is_shared = has(b"sr") && !has(b"cs") && self.draft.start.unwrap_or_default() == 0;
        is_shared.then_some((self.draft.trace_id, self.draft.id))
    }

    /// When it ended, if it is the second part of a span, which does not say when that began.
    fn lone_end(&self) -> Option<u64> {
        let find = |names: [&[u8]; 2]| self.annotations.iter().find(|of| names.contains(&of.value));
        let has_begun = find([b"cs", b"sr"]).is_some() || self.draft.start.unwrap_or_default() > 0;
        Some(find([b"cr", b"ss"]).filter(|_| !has_begun)?.time)
    }

    /// Old clients say neither start nor duration.
    fn set_times(&mut self) {
        if self.lone_end().is_some() {
            return;
        }
        let times = || self.annotations.iter().map(|of| of.time).filter(|time| *time > 0);
        let (first, last) = (times().min().unwrap_or_default(), times().max().unwrap_or_default());
        if self.draft.start.unwrap_or_default() == 0 && first > 0 {
            self.draft.start = Some(first);
            if self.draft.duration == 0 {
                self.draft.duration = last - first;
            }
        }
    }

    /// The process: the first that has a name, as some clients name it in one annotation only.
    fn host(&self) -> Host<'a> {
        let of_kind = self.annotations.iter().filter(|of| kind(of.value).is_some());
        let of_binary = self.binary.iter().filter(|of| !is_address(of));
        let hosts = of_kind.map(|of| of.host).chain(of_binary.map(|of| of.host));
        let mut hosts = hosts.flatten();
        let named = hosts.clone().find(|host| !host.service.is_empty());
        named.or_else(|| hosts.next()).unwrap_or_default()
    }

    fn set_resource(&mut self) {
        let host = self.host();
        let local = self.binary.iter().find(|of| of.tag.key == b"lc");
        let local = local.and_then(|of| of.tag.value.text());
        let of_events = self.annotations.iter().filter_map(|of| Some(of.host?.service));
        let mut names = iter::once(host.service).chain(local).chain(of_events);
        let service = names.find(|name| !name.is_empty()).unwrap_or(UNKNOWN);
        self.draft.resource.push(text(b"service.name", service));
        for (key, value) in [(&b"ipv4"[..], host.ipv4), (b"ipv6", host.ipv6), (b"port", host.port)] {
            if !value.is_empty() {
                self.draft.resource.push(text(key, value));
            }
        }
    }
}

/// Of the annotations that say who sent, received and answered.
fn kind(annotation: &[u8]) -> Option<SpanKind> {
    Some(match annotation {
        b"cs" | b"cr" => SpanKind::CLIENT,
        b"sr" | b"ss" => SpanKind::SERVER,
        b"ms" => SpanKind::PRODUCER,
        b"mr" => SpanKind::CONSUMER,
        _ => return None,
    })
}

/// Whether it says who was called, who has called, or which broker has the messages.
fn is_address(binary: &Binary<'_>) -> bool {
    matches!(binary.tag.key, b"sa" | b"ca" | b"ma")
}

fn peer(host: Host<'_>) -> impl Iterator<Item = Tag<'_>> {
    let address = if host.ipv6.is_empty() { host.ipv4 } else { host.ipv6 };
    let texts = [
        (&b"service.peer.name"[..], host.service),
        (b"network.peer.address", address),
    ];
    let texts = texts.into_iter().filter(|(_, value)| !value.is_empty());
    let port = TagValue::Text(host.port).int().map(|port| Tag {
        key: b"net.peer.port",
        value: TagValue::Int(port),
    });
    texts.map(|(key, value)| text(key, value)).chain(port)
}

fn text<'a>(key: &'a [u8], text: &'a [u8]) -> Tag<'a> {
    let value = TagValue::Text(text);
    Tag { key, value }
}

/// The first of four conventions that says something.
fn status<'a>(draft: &mut Draft<'a>) -> Option<(StatusCode, &'a [u8])> {
    let census = draft.take(b"census.status_code").and_then(TagValue::int);
    let census_message = draft.take(b"census.status_description").and_then(TagValue::text);
    let named = draft.take(b"otel.status_code").and_then(code);
    let told = draft.take(b"otel.status_description").and_then(TagValue::text);
    let told = told.or(census_message);
    let message = told.unwrap_or_default();
    if let Some(code) = census {
        let code = if code == 0 { StatusCode::OK } else { StatusCode::ERROR };
        return Some((code, message));
    }
    if let Some(code) = named {
        return Some((code, message));
    }
    if let Some(error) = draft.take(b"error") {
        let why = error.text().filter(|text| !matches!(*text, b"true" | b"false"));
        return Some((StatusCode::ERROR, why.unwrap_or(message)));
    }
    let http = draft.tags.iter().rev().find(|tag| tag.key == b"http.status_code");
    match http.and_then(|tag| tag.value.int()) {
        Some(code) if !(100..400).contains(&code) => Some((StatusCode::ERROR, message)),
        _ => told.map(|message| (StatusCode::UNSET, message)),
    }
}

/// A number, or the name of a status.
fn code(value: TagValue<'_>) -> Option<StatusCode> {
    match value.int() {
        Some(number) => i32::try_from(number).ok().map(StatusCode),
        None => value.text().map(status_named).filter(|code| *code != StatusCode::UNSET),
    }
}
