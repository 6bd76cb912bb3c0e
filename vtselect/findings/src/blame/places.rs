//! The infrastructure on which spans run, and how requests are spread over it.

use crate::Proportion;
use crate::operation::kind_filter;
use crate::reader::AnalysisReader;
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_model::value::{AttrValue, find_path};
use common_plan::contract::QueryError;
use common_plan::query::{RowOrder, SpanFilter};

const SAMPLED_REQUESTS: usize = 200;

/// A kind of failure domain. The smallest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum PlaceLevel {
    Host,
    Zone,
    Cluster,
    Region,
}

impl PlaceLevel {
    pub(super) const ALL: [Self; 4] = [Self::Host, Self::Zone, Self::Cluster, Self::Region];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Zone => "zone",
            Self::Cluster => "cluster",
            Self::Region => "region",
        }
    }

    /// Returns the place of a span at this level.
    pub(crate) fn of(self, span: &Span) -> Option<String> {
        let keys: &[&str] = match self {
            // In Kubernetes, `host.name` is often the name of the pod.
            Self::Host => &["k8s.node.name", "host.name", "host.id"],
            Self::Zone => &["cloud.availability_zone", "topology.kubernetes.io/zone"],
            Self::Cluster => &["k8s.cluster.name"],
            Self::Region => &["cloud.region"],
        };
        let value = keys.iter().find_map(|key| find_path(&span.resource.attributes, key));
        value.map(AttrValue::to_text)
    }
}

/// The newest requests, whatever their outcome is. A place that all of them share explains nothing.
#[derive(Default)]
pub(crate) struct PlaceSample {
    requests: Vec<Span>,
}

impl PlaceSample {
    pub(crate) fn read(reader: &AnalysisReader<'_>, range: TimeRange) -> Result<Self, QueryError> {
        let filter = SpanFilter::any([SpanKind::SERVER, SpanKind::CONSUMER].map(kind_filter).into());
        let requests = reader.spans(range, filter, RowOrder::Newest, SAMPLED_REQUESTS)?;
        Ok(Self { requests })
    }

    /// Returns the proportion of a place among the requests that record their place at its level.
    pub(super) fn share(&self, level: PlaceLevel, name: &str) -> Proportion {
        let places = self.requests.iter().filter_map(|request| level.of(request));
        places.map(|place| Proportion::single(place == name, 1.0)).sum()
    }
}
