//! Semantics of Zipkin v2, shared by JSON and protobuf.

use super::convention::parse_status_name;
use super::shared_ids::SharedSpanIds;
use super::span::ZipkinSpanDraft;
use crate::translate::{BorrowedTag, BorrowedTagValue, NO_SERVICE_NAME, OtlpRequestBuilder};
use common_model::span::{SpanKind, StatusCode};
use std::net::IpAddr;

/// A v2 span as it was sent.
#[derive(Default)]
pub(super) struct ZipkinV2Span<'a> {
    pub(super) draft: ZipkinSpanDraft<'a>,
    pub(super) local: V2Endpoint<'a>,
    pub(super) remote: V2Endpoint<'a>,
    /// True if the client and the server use the same ID for this span.
    pub(super) shared: bool,
}

/// A local or remote endpoint. All fields are optional.
#[derive(Default)]
pub(super) struct V2Endpoint<'a> {
    pub(super) service: &'a [u8],
    pub(super) address: Option<IpAddr>,
    pub(super) port: i64,
}

impl ZipkinV2Span<'_> {
    pub(super) fn add_to(mut self, shared: &SharedSpanIds, request: &mut OtlpRequestBuilder) {
        shared.unshare(&mut self.draft, self.shared);
        let addresses = [&self.local, &self.remote].map(|endpoint| endpoint.address.map(|address| address.to_string()));
        let [local, remote] = &addresses;
        into_draft(self, local.as_deref(), remote.as_deref()).add_to(request);
    }
}

/// Maps endpoints and well-known tags to their OTLP fields and attributes.
fn into_draft<'a>(
    span: ZipkinV2Span<'a>,
    local_address: Option<&'a str>,
    remote_address: Option<&'a str>,
) -> ZipkinSpanDraft<'a> {
    let ZipkinV2Span {
        mut draft,
        local,
        remote,
        ..
    } = span;
    let internal = draft.take_tag(b"span.kind").and_then(BorrowedTagValue::as_text) == Some(b"internal");
    if internal && draft.kind == SpanKind::UNSPECIFIED {
        draft.kind = SpanKind::INTERNAL;
    }
    draft.status = take_status(&mut draft);
    let service_name_key = draft
        .take_tag(b"otlp.service.name.source")
        .and_then(BorrowedTagValue::as_text);
    let string_tag = |key: &'a [u8], string_tag: &'a [u8]| BorrowedTag {
        key,
        value: BorrowedTagValue::Text(string_tag),
    };
    if !local.service.is_empty() && local.service != NO_SERVICE_NAME {
        draft
            .resource
            .push(string_tag(service_name_key.unwrap_or(b"service.name"), local.service));
    }
    if !remote.service.is_empty() {
        draft.tags.push(string_tag(b"service.peer.name", remote.service));
    }
    for (key, address) in [
        (&b"network.local.address"[..], local_address),
        (b"network.peer.address", remote_address),
    ] {
        draft
            .tags
            .extend(address.map(|address| string_tag(key, address.as_bytes())));
    }
    for (key, port) in [(&b"net.host.port"[..], local.port), (b"net.peer.port", remote.port)] {
        if port != 0 {
            let value = BorrowedTagValue::Int(port);
            draft.tags.push(BorrowedTag { key, value });
        }
    }
    draft
}

/// Derives the status from the tags of OpenTelemetry's exporters or from Zipkin's own convention: a span with an
/// `error` tag has failed, whatever its value.
fn take_status<'a>(draft: &mut ZipkinSpanDraft<'a>) -> Option<(StatusCode, &'a [u8])> {
    let error = draft
        .tags
        .iter()
        .rev()
        .find(|tag| tag.key == b"error")
        .map(|tag| tag.value);
    if error == Some(BorrowedTagValue::Text(b"true")) {
        draft.take_tag(b"error");
    }
    let code_name = draft.take_tag(b"otel.status_code").and_then(BorrowedTagValue::as_text);
    let code = if error.is_some() {
        StatusCode::ERROR
    } else {
        parse_status_name(code_name?)
    };
    let message = draft
        .take_tag(b"otel.status_description")
        .and_then(BorrowedTagValue::as_text);
    Some((code, message.unwrap_or_default()))
}
