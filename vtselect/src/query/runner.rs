//! The gate of all queries: it gives each request its limits and its turn.

use super::admission::{Admission, Turn};
use super::keepers::Keepers;
use super::messages::WithMessages;
use super::{AllowPartial, AnswerKind, Failure, FailureForm, GigabytePrice, QuerySession, asked_for_partial};
use crate::SelectConfig;
use crate::genai::Prices;
use crate::http::{Params, answer_with, answer_with_cost, track_partial};
use common::contract::{PartialMark, QueryContext, QueryError, SharedMemory, SpanSource, WaitFor};
use common::ids::{TenantId, TraceId};
use common::process::{is_memory_nearly_full, memory_beside};
use common::query::{Answer, Plan};
use common::reload::Reloaded;
use common::running::{Caller, Queries};
use common::schedule::WorkPool;
use common::tenancy::Quotas;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Runs plans on a source within the configured limits. Shared by all front APIs.
pub struct QueryRunner {
    source: Arc<dyn SpanSource>,
    pool: Arc<WorkPool>,
    queries: Arc<Queries>,
    admission: Admission,
    memory: Arc<SharedMemory>,
    body_memory: Arc<SharedMemory>,
    max_duration: Duration,
    slow: Duration,
    allow_partial: AllowPartial,
    gigabyte_price: Option<GigabytePrice>,
    quotas: Option<Arc<Quotas>>,
    prices: OnceLock<Reloaded<Prices>>,
    keepers: OnceLock<Arc<Keepers>>,
}

/// What a client asks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueryRequest {
    pub by: Caller,
    /// As operators shall see it
    pub text: String,
    pub kind: AnswerKind,
    /// What the request says of partial answers
    pub partial: Option<bool>,
}

impl QueryRequest {
    /// With what the request's parameters say of partial answers.
    pub(crate) fn new<F: FailureForm>(
        by: &Caller,
        text: &str,
        kind: AnswerKind,
        params: &Params,
    ) -> Result<Self, Failure<F>> {
        Ok(Self {
            by: by.clone(),
            text: shown_text(text, params).map_err(Failure::bad_request)?,
            kind,
            partial: asked_for_partial(params).map_err(Failure::bad_request)?,
        })
    }
}

/// The text of a query for logs and the list of running queries. `redact_query=1` hides it: a search for a person's data must not
/// leave that data in a log.
fn shown_text(text: &str, params: &Params) -> Result<String, String> {
    match params.get("redact_query") {
        None | Some("0" | "false") => Ok(text.to_owned()),
        Some("1" | "true") => Ok("(redacted)".to_owned()),
        Some(other) => Err(format!("redact_query must be 1 or 0; got {other:?}")),
    }
}

/// The answer to a plan.
#[derive(Clone, Debug)]
pub struct QueryAnswer {
    pub answer: Answer,
    /// Set if something could not be read and is left out
    pub partial: PartialMark,
}

impl QueryRunner {
    /// Answers out of `source`. What takes long is done on `pool`.
    pub fn new(config: &SelectConfig, source: Arc<dyn SpanSource>, pool: Arc<WorkPool>) -> Self {
        describe();
        let most = config.concurrent_requests();
        let (all, each) = (config.search_max_memory, config.search_max_memory_per_query);
        let room = memory_beside(config.memory_of_others);
        let memory = SharedMemory::new(all.as_usize(), each.as_usize(), most, "--search.maxMemory", room)
            .waiting_unless(is_memory_nearly_full);
        tracing::info!(
            all = memory.limit(),
            each = memory.per_query(),
            "memory limit for all queries, in bytes"
        );
        Self {
            source: Arc::new(WithMessages::new(source, config.search_max_links)),
            pool,
            queries: Queries::new(),
            admission: Admission::new(most, config.search_max_queue_duration.into()),
            body_memory: Arc::new(of_bodies(&memory)),
            memory: Arc::new(memory),
            max_duration: config.max_query_duration(),
            slow: config.search_log_slow_query_duration.into(),
            allow_partial: config.search_allow_partial_response,
            gigabyte_price: config.usage_gigabyte_price,
            quotas: None,
            prices: OnceLock::new(),
            keepers: OnceLock::new(),
        }
    }

    /// The same within limits of tenants, if given.
    pub fn with_quotas(self, quotas: Option<Arc<Quotas>>) -> Self {
        Self { quotas, ..self }
    }

    /// Has all queries from now on compute costs with these prices. They are given once: later calls change nothing.
    pub fn use_prices(&self, prices: Reloaded<Prices>) {
        self.prices.get_or_init(|| prices);
    }

    /// The prices of models as they are now.
    pub fn prices(&self) -> Arc<Prices> {
        self.prices.get().map_or_else(Arc::default, Reloaded::load_full)
    }

    /// Has these stores asked why a trace is missing. They are given once: later calls change nothing.
    pub fn use_keepers(&self, keepers: Arc<Keepers>) {
        let _ = self.keepers.set(keepers);
    }

    /// See [`Keepers::why_missing`].
    pub async fn why_missing(&self, trace: TraceId) -> Option<String> {
        self.keepers.get()?.why_missing(trace).await
    }

    /// The stores that report on thinning and the bucket, if they were given.
    pub(crate) fn keepers(&self) -> Option<&Keepers> {
        self.keepers.get().map(Arc::as_ref)
    }

    /// The limits of tenants, if there are any.
    pub fn quotas(&self) -> Option<&Arc<Quotas>> {
        self.quotas.as_ref()
    }

    /// What stored bytes cost, if a flag says so.
    pub fn gigabyte_price(&self) -> Option<GigabytePrice> {
        self.gigabyte_price
    }

    /// The threads for what takes long.
    pub fn pool(&self) -> &Arc<WorkPool> {
        &self.pool
    }

    /// The memory of requests' bodies, which are read before a query begins.
    pub fn body_memory(&self) -> &Arc<SharedMemory> {
        &self.body_memory
    }

    /// The queries at work.
    pub fn queries(&self) -> &Arc<Queries> {
        &self.queries
    }

    /// The whole answer to `plan`. Dropping the future cancels the query.
    pub async fn run(&self, plan: Plan, asked: QueryRequest) -> Result<QueryAnswer, QueryError> {
        self.run_with_hint(plan, asked, |_| {}).await
    }

    /// As [`Self::run`]. `hint` tells stores what they may leave out, such as [`QueryContext::set_names_only`].
    pub async fn run_with_hint(
        &self,
        plan: Plan,
        asked: QueryRequest,
        hint: impl FnOnce(&QueryContext) + Send,
    ) -> Result<QueryAnswer, QueryError> {
        let session = self.begin(plan.tenant, None, asked).await?;
        hint(session.context());
        let answer = session.whole(plan).await?;
        session.answered();
        Ok(QueryAnswer {
            answer,
            partial: session.partial().clone(),
        })
    }

    /// Waits for a turn, then gives what runs the plans of one request: they share its turn, its limits and its
    /// deadline, which is `timeout` from now, or the configured one if that is sooner.
    pub async fn begin(
        &self,
        tenant: TenantId,
        timeout: Option<Duration>,
        asked: QueryRequest,
    ) -> Result<QuerySession, QueryError> {
        let timeout = timeout.map_or(self.max_duration, |timeout| timeout.min(self.max_duration));
        let mut session = self.listed(tenant, timeout, asked);
        session.turn = Some(self.turn(tenant, &session.context).await?);
        Ok(session)
    }

    /// As [`Self::begin`] without a deadline, for requests that last as long as their client. Each round of theirs needs a
    /// turn of its own ([`Self::round`]): a request that waits for news keeps no other one waiting.
    pub fn begin_endless(&self, tenant: TenantId, asked: QueryRequest) -> QuerySession {
        self.listed(tenant, ENDLESS, asked)
    }

    /// Waits for a turn, which ends when it is dropped.
    ///
    /// # Errors
    /// [`QueryError::Overloaded`] when it does not come in time.
    pub async fn round(&self, tenant: TenantId) -> Result<Turn, QueryError> {
        let round = QueryContext::new(self.max_duration, 0);
        self.turn(tenant, &round).await
    }

    /// A query whose time runs from now on.
    fn listed(&self, tenant: TenantId, timeout: Duration, asked: QueryRequest) -> QuerySession {
        let context = QueryContext::sharing(timeout, usize::MAX, self.memory.clone());
        context.allow_partial(self.allow_partial.allows(asked.kind, asked.partial));
        if asked.partial == Some(true) {
            context.partial().set_requested();
        }
        track_partial(context.partial());
        answer_with(context.thinned());
        answer_with_cost(context.cost());
        let QueryRequest { by, text, .. } = asked;
        QuerySession {
            source: self.source.clone(),
            pool: self.pool.clone(),
            tenant,
            hides_scans: by.is_confined,
            at_work: Arc::new(self.queries.begin(tenant, by, Box::new(move || text.clone()), &context)),
            context,
            slow: self.slow,
            prices: self.prices(),
            keepers: self.keepers.get().cloned(),
            turn: None,
            is_answered: AtomicBool::new(false),
        }
    }

    /// Waits until a query may run, first among those of its tenant.
    async fn turn(&self, tenant: TenantId, query: &QueryContext) -> Result<Turn, QueryError> {
        let patience = self.admission.patience(query);
        let until = tokio::time::Instant::now() + patience;
        let among_tenants = match &self.quotas {
            Some(quotas) => {
                let since = Instant::now();
                let place = quotas.query(tenant, patience).await;
                query.usage().add_wait(WaitFor::Place, since.elapsed());
                place.map_err(|reached| QueryError::Overloaded(reached.to_string()))?
            }
            None => None,
        };
        tokio::select! {
            turn = self.admission.take(query, among_tenants, until) => turn,
            ended = query.ended() => Err(ended),
        }
    }
}

/// An eighth of what queries may take. All connections may have small forms at the same time.
fn of_bodies(queries: &SharedMemory) -> SharedMemory {
    const CONNECTIONS: usize = 10_000;
    let bytes = (queries.limit() / 8).max(1);
    SharedMemory::new(bytes, bytes, CONNECTIONS, "--search.maxMemory", None)
}

/// The deadline of what has none.
const ENDLESS: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Says what the metrics mean, and shows them from the start.
fn describe() {
    describe_gauge!("vt_concurrent_select_capacity", "maximum number of concurrent queries");
    describe_gauge!("vt_concurrent_select_current", "queries currently running");
    describe_counter!(
        "vt_concurrent_select_limit_reached_total",
        "queries that had to wait in the queue"
    );
    describe_counter!(
        "vt_concurrent_select_limit_timeout_total",
        "queries rejected because they timed out in the queue"
    );
    describe_counter!(
        "vt_partial_responses_total",
        "partial responses, returned while some data was unavailable"
    );
    describe_counter!(
        "vt_slow_queries_total",
        "queries slower than --search.logSlowQueryDuration"
    );
    for name in [
        "vt_concurrent_select_limit_reached_total",
        "vt_concurrent_select_limit_timeout_total",
        "vt_partial_responses_total",
        "vt_slow_queries_total",
    ] {
        counter!(name).increment(0);
    }
    gauge!("vt_concurrent_select_current").increment(0.0);
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use common::config::{ByteSize, Period};
    use common::contract::AnswerStream;
    use common::query::CatalogueQuery;
    use common::tenancy::Tenants;
    use futures::StreamExt;
    use tokio::sync::mpsc;

    #[test]
    fn a_request_can_keep_its_text_out_of_logs() {
        let text = |query| {
            let params = Params::parse(Some(query));
            QueryRequest::new::<crate::query::PlainText>(
                &Caller::default(),
                "ann@example.com",
                AnswerKind::Numbers,
                &params,
            )
            .map(|request| request.text)
        };
        assert_eq!(text("").unwrap(), "ann@example.com");
        assert_eq!(text("redact_query=1").unwrap(), "(redacted)");
        assert!(text("redact_query=yes").is_err());
    }

    /// A source whose answers never come; it reports the context of each query.
    struct Stuck(mpsc::Sender<QueryContext>);

    #[async_trait]
    impl SpanSource for Stuck {
        async fn query(&self, _: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
            self.0
                .send(context)
                .await
                .map_err(|e| QueryError::Storage(e.to_string()))?;
            Ok(futures::stream::pending().boxed())
        }
    }

    fn plan() -> Plan {
        Plan::catalogue(TenantId::default(), CatalogueQuery::Services)
    }

    fn asked() -> QueryRequest {
        QueryRequest {
            by: Caller::default(),
            text: "services".to_owned(),
            kind: AnswerKind::Traces,
            partial: None,
        }
    }

    fn stuck(config: SelectConfig) -> (Arc<QueryRunner>, mpsc::Receiver<QueryContext>) {
        let (send, receive) = mpsc::channel(4);
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        (
            Arc::new(QueryRunner::new(&config, Arc::new(Stuck(send)), pool)),
            receive,
        )
    }

    #[tokio::test]
    async fn a_dropped_query_is_cancelled_and_gives_up_its_turn() {
        let (runner, mut contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            ..SelectConfig::default()
        });
        for _ in 0..2 {
            let running = tokio::spawn({
                let runner = runner.clone();
                async move { runner.run(plan(), asked()).await }
            });
            let context = contexts.recv().await.unwrap();
            assert!(context.check().is_ok());
            running.abort();
            assert!(running.await.unwrap_err().is_cancelled());
            assert!(matches!(context.check(), Err(QueryError::Cancelled)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_ends_at_its_deadline() {
        let (runner, mut contexts) = stuck(SelectConfig::default());
        let error = runner.run(plan(), asked()).await.unwrap_err();
        assert!(
            matches!(error, QueryError::DeadlineExceeded(limit) if limit == Duration::from_secs(30)),
            "{error}"
        );
        assert!(matches!(
            contexts.recv().await.unwrap().check(),
            Err(QueryError::Cancelled)
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_take_turns_as_queries_do() {
        let (runner, _contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            search_max_queue_duration: Period::from_secs(1),
            ..SelectConfig::default()
        });
        let _endless = runner.begin_endless(TenantId::default(), asked());
        let turn = runner.round(TenantId::default()).await.unwrap();
        let refused = runner.begin(TenantId::default(), None, asked()).await;
        assert!(matches!(refused, Err(QueryError::Overloaded(_))));
        drop(turn);
        let session = runner.begin(TenantId::default(), None, asked()).await.unwrap();
        let refused = runner.round(TenantId::default()).await;
        assert!(matches!(refused, Err(QueryError::Overloaded(_))));
        drop(session);
        assert!(runner.round(TenantId::default()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_without_a_turn_is_refused() {
        let (runner, mut contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            search_max_queue_duration: Period::from_secs(1),
            ..SelectConfig::default()
        });
        let running = tokio::spawn({
            let runner = runner.clone();
            async move { runner.run(plan(), asked()).await }
        });
        contexts.recv().await.unwrap();
        assert!(matches!(
            runner.run(plan(), asked()).await,
            Err(QueryError::Overloaded(_))
        ));
        running.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_waits_once_for_all_its_places() {
        let (runner, _contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            search_max_queue_duration: Period::from_secs(10),
            ..SelectConfig::default()
        });
        let tenants: Tenants = "[limits]\nconcurrent_queries = 1".parse().unwrap();
        let quotas = Quotas::new(Reloaded::from(tenants));
        let runner = Arc::into_inner(runner).unwrap().with_quotas(Some(quotas));
        // Two that take long: the second keeps its place from others.
        let _long = runner.round(TenantId(1)).await.unwrap();
        let _longer = runner.round(TenantId(2)).await.unwrap();
        let refused = async || {
            let since = tokio::time::Instant::now();
            let refused = runner.round(TenantId(3)).await;
            assert!(matches!(refused, Err(QueryError::Overloaded(_))));
            since.elapsed()
        };
        let later = async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            refused().await
        };
        // The tenant's place is free for the later one when the first one gives up.
        let (_, waited) = tokio::join!(refused(), later);
        assert!(waited < Duration::from_secs(11), "{waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn queries_that_take_long_leave_their_places_to_others() {
        let (runner, mut contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            ..SelectConfig::default()
        });
        let mut running = Vec::new();
        for _ in 0..2 {
            let runner = runner.clone();
            running.push(tokio::spawn(async move { runner.run(plan(), asked()).await }));
            contexts.recv().await.unwrap();
        }
        let refused = runner.run(plan(), asked()).await;
        assert!(matches!(refused, Err(QueryError::Overloaded(_))), "one may take long");
        running.iter().for_each(|running| running.abort());
    }

    #[tokio::test]
    async fn the_time_of_a_query_runs_while_it_waits_for_its_place() {
        let (runner, _contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 1,
            ..SelectConfig::default()
        });
        let turn = runner.round(TenantId::default()).await.unwrap();
        let waiting = tokio::spawn({
            let runner = runner.clone();
            async move { runner.begin(TenantId::default(), None, asked()).await }
        });
        while runner.queries().list().is_empty() {
            tokio::task::yield_now().await;
        }
        let left = Instant::now();
        drop(turn);
        let session = waiting.await.unwrap().unwrap();
        assert!(session.context().started() <= left);
    }

    #[tokio::test]
    async fn the_more_queries_may_run_the_less_each_may_always_hold() {
        let (runner, _contexts) = stuck(SelectConfig {
            search_max_concurrent_requests: 64,
            search_max_memory: ByteSize::mib(64),
            ..SelectConfig::default()
        });
        let begin = || runner.begin(TenantId::default(), None, asked());
        let (large, next) = (begin().await.unwrap(), begin().await.unwrap());
        large.context().reserve(64 << 20, "a test").unwrap();
        next.context().reserve(1 << 20, "a test").unwrap();
        let refused = next.context().reserve(1 << 20, "a test");
        assert!(matches!(refused, Err(QueryError::Overloaded(_))), "{refused:?}");
    }

    #[tokio::test]
    async fn an_operator_sees_a_query_and_ends_it() {
        let (runner, mut contexts) = stuck(SelectConfig::default());
        let running = tokio::spawn({
            let runner = runner.clone();
            async move { runner.run(plan(), asked()).await }
        });
        contexts.recv().await.unwrap();
        let listed = runner.queries().list();
        assert_eq!(listed[0].query, "services");
        assert!(runner.queries().end(listed[0].id));
        assert!(matches!(running.await.unwrap(), Err(QueryError::Cancelled)));
        assert!(runner.queries().list().is_empty());
    }
}
