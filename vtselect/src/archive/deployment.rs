//! The archive as a source of spans.

use super::import::ImportClient;
use super::lookup::LiveWithArchive;
use crate::federation::RemoteClient;
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::{Arc, OnceLock};
use vtselect_runner::query::federation::{MemberCall, MemberEndpoint};

/// Starts the message of every failure of the archive.
pub(super) const READ_FAILURE: &str = "the archive cannot be read";

/// The connection to the deployment that serves as the archive.
pub(crate) struct Archive {
    endpoint: Arc<dyn MemberEndpoint>,
    url: String,
    pub(super) import: ImportClient,
    live: OnceLock<Arc<dyn MemberEndpoint>>,
}

impl Archive {
    pub(crate) fn new(endpoint: Arc<dyn MemberEndpoint>, select: RemoteClient, insert: RemoteClient) -> Self {
        Self {
            endpoint,
            url: select.url().to_owned(),
            import: ImportClient(insert),
            live: OnceLock::new(),
        }
    }

    /// Returns an endpoint for `live`, the storage of this deployment, whose lookups also read the archive.
    pub(crate) fn with_live(self: &Arc<Self>, live: Arc<dyn MemberEndpoint>) -> Arc<dyn MemberEndpoint> {
        self.live.get_or_init(|| live.clone());
        Arc::new(LiveWithArchive {
            live,
            archive: self.clone(),
        })
    }

    /// Returns the URL of the archive's query APIs.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Call this after a response, which carries the id. Copies into the live storage would pass their verification,
    /// and then expire.
    fn check_is_separate(&self) -> Result<(), QueryError> {
        let live_id = self.live.get().and_then(|live| live.deployment_id());
        if live_id.is_some() && live_id == self.endpoint.deployment_id() {
            return Err(QueryError::Unavailable(format!(
                "{READ_FAILURE}: it is this deployment itself; set its url to a separate deployment"
            )));
        }
        Ok(())
    }
}

#[boxed_async]
impl SpanSource for Archive {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        // Never a lookup, so that two deployments that name each other as their archive cannot form a loop.
        let response = self.endpoint.query(plan, context, MemberCall::default()).await;
        let parts = response.map_err(attribute_to_archive)?;
        self.check_is_separate()?;
        Ok(parts.map_err(attribute_to_archive).boxed())
    }
}

fn attribute_to_archive(error: QueryError) -> QueryError {
    match error {
        QueryError::Unavailable(reason) | QueryError::Storage(reason) => {
            QueryError::Unavailable(format!("{READ_FAILURE}: {reason}"))
        }
        other => other,
    }
}
