//! Tells operators of spans that are lost because they cannot be taken. Half of the SDKs do not show what they are answered,
//! so that the log is the only place where somebody may notice.

use crate::error::InsertError;
use crate::report::Report;
use common::http::ShownPeer;
use common::telemetry::Seldom;
use std::fmt::Display;
use std::mem::discriminant;
use std::net::SocketAddr;

/// The log of lost spans. It names each sender once a minute for each reason.
#[derive(Default)]
pub(crate) struct LossLog(Seldom);

impl LossLog {
    /// Spans of a request were rejected, or stored without something.
    pub(crate) fn incomplete(&self, sender: Option<SocketAddr>, report: &Report) {
        let service = &report.service;
        let reasons: Vec<_> = report.rejections.iter().map(|(_, reason, _)| reason.label()).collect();
        if self.0.is_due((sender.map(|sender| sender.ip()), service, reasons)) {
            let (sender, rejected) = (ShownPeer(sender), report.rejections.total());
            tracing::warn!(%sender, service, rejected, reason = %report, "spans were rejected or stored with changes");
        }
    }

    /// A whole request was refused for good: its sender will not try again.
    pub(crate) fn refused(&self, sender: Option<SocketAddr>, path: &str, error: &InsertError) {
        if self
            .0
            .is_due((sender.map(|sender| sender.ip()), path, discriminant(error)))
        {
            tracing::warn!(sender = %ShownPeer(sender), path, reason = %error, "request rejected, its spans are lost");
        }
    }

    /// The same for a request to a path where nothing is taken.
    pub(crate) fn misdirected(&self, sender: Option<SocketAddr>, path: &str, reason: &dyn Display) {
        // Who tries many paths is named once.
        if self.0.is_due((sender.map(|sender| sender.ip()), "path")) {
            tracing::warn!(sender = %ShownPeer(sender), path, %reason, "request rejected, its spans are lost");
        }
    }

    /// A request has to come again. Some senders do not do that.
    pub(crate) fn postponed(&self, sender: Option<SocketAddr>, path: &str, error: &InsertError) {
        if self.0.is_due((sender.map(|sender| sender.ip()), path, "again")) {
            tracing::warn!(sender = %ShownPeer(sender), path, reason = %error, "request rejected temporarily, the client must retry");
        }
    }
}
