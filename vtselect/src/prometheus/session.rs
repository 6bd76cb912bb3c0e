//! The session of a call: it turns selections into plans, and their answers into series.

use super::PrometheusApi;
use super::compute::{Value, compute};
use super::error::ApiError;
use super::folding::{self, FrequentNames, SpanNameCounts};
use super::label::{Attributes, Labels};
use super::lower::Steps;
use super::metric::{Family, NAME};
use super::program::Program;
use super::request::Call;
use super::selection::{Prepared, Scale, Selection};
use super::series::Series;
use super::shared_plans::{Answered, SharedPlans};
use super::usage::priced;
use crate::query::{GigabytePrice, QueryRequest, QuerySession};
use common::contract::{QueryContext, QueryError};
use common::ids::TenantId;
use common::query::{Answer, CatalogueQuery, Column, Filter, Groups, Plan, Shape};
use common::schedule::give_way;
use common::time::TimeRange;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

/// Dropping it ends its plans.
pub(super) struct PromqlSession {
    session: QuerySession,
    tenant: TenantId,
    gigabyte_price: Option<GigabytePrice>,
    /// The result of the last lookup, and the time range that it covers
    attributes: Option<(TimeRange, Attributes)>,
    shared_plans: Arc<SharedPlans>,
    /// `None`: span names are not folded
    max_span_names: Option<usize>,
    has_folded: bool,
}

/// The groups that storage returned for a selection.
struct FetchedGroups {
    prepared: Prepared,
    answer: Arc<Answered>,
}

impl PromqlSession {
    /// Waits for the call's turn.
    pub(super) async fn begin(api: &PrometheusApi, call: &Call) -> Result<Self, ApiError> {
        let mut session = Self::new(api, call.tenant, call.duration("timeout")?, call.asked()?).await?;
        session.max_span_names = api.max_span_names;
        Ok(session)
    }

    /// Waits for a turn. This session folds no span names: remote write adds up counters over many intervals, and a name that
    /// is folded in only some of them would have a wrong total.
    pub(super) async fn new(
        api: &PrometheusApi,
        tenant: TenantId,
        timeout: Option<Duration>,
        asked: QueryRequest,
    ) -> Result<Self, ApiError> {
        Ok(Self {
            session: api.runner.begin(tenant, timeout, asked).await?,
            tenant,
            gigabyte_price: api.runner.gigabyte_price(),
            attributes: None,
            shared_plans: api.shared_plans.clone(),
            max_span_names: None,
            has_folded: false,
        })
    }

    /// The whole answer to a plan.
    async fn ask(&self, plan: Plan) -> Result<Answer, ApiError> {
        Ok(self.session.whole(plan).await?)
    }

    /// The groups of a plan, which others may ask at the same time.
    async fn groups(&self, plan: &Plan) -> Result<Arc<Answered>, ApiError> {
        let ask = async {
            let Answer::Groups { groups, .. } = self.ask(plan.clone()).await? else {
                return Err(ApiError::unexpected());
            };
            let partial_cause = self.session.partial().cause();
            let estimated = self.is_estimated();
            Ok(Answered {
                groups,
                partial_cause,
                estimated,
                thinned: self.is_of_thinned_days(),
            })
        };
        let context = self.session.context();
        // Who may get an answer in part, or not, asks for itself.
        let text = format!("{} {plan:?}", context.is_partial_allowed());
        let answer = tokio::select! {
            answer = self.shared_plans.ask(text, ask) => answer?,
            ended = context.ended() => return Err(ended.into()),
        };
        if let Some(cause) = &answer.partial_cause {
            context.partial().set_because(cause);
        }
        context.thinned().set_if(answer.thinned);
        if answer.estimated {
            context.mark_estimated();
        }
        Ok(answer)
    }

    /// The attributes that can be labels: at least those of the spans in `range`.
    async fn attributes(&mut self, range: TimeRange) -> Result<Attributes, ApiError> {
        if let Some((known_range, known)) = &self.attributes
            && known_range.start <= range.start
            && range.end <= known_range.end
        {
            return Ok(known.clone());
        }
        let plan = Plan {
            range,
            ..Plan::catalogue(self.tenant, CatalogueQuery::AttributeNames)
        };
        let Answer::AttributeNames(names) = self.ask(plan).await? else {
            return Err(ApiError::unexpected());
        };
        let attributes = Attributes::new(&names);
        self.attributes = Some((range, attributes.clone()));
        Ok(attributes)
    }

    /// The attributes of the spans that a selection may count; `None` where there are no such spans. It takes a look at spans only where
    /// storage can leave some out.
    pub(super) async fn attributes_of(&mut self, selection: Selection) -> Result<Option<Attributes>, ApiError> {
        let plan = self.prepare(selection).await?.plan;
        if plan.filter == Filter::All {
            return Ok(Some(self.attributes(TimeRange::ALL).await?));
        }
        self.session.context().set_names_only();
        let shape = Shape::Columns;
        let Answer::Columns { spans, .. } = self.ask(Plan { shape, ..plan }).await? else {
            return Err(ApiError::unexpected());
        };
        let names = spans.keys().filter_map(|column| match column {
            Column::Attr { level, key } => Some((*level, key.clone())),
            _ => None,
        });
        Ok((!spans.is_empty()).then(|| Attributes::new(&names.collect())))
    }

    /// A selection with its plan.
    pub(super) async fn prepare(&mut self, selection: Selection) -> Result<Prepared, ApiError> {
        let range = match selection.metric.of {
            // The other side of a call may start outside the range, and usage is recorded by the hour.
            Family::Calls | Family::Usage | Family::UsageByKey => TimeRange::ALL,
            Family::Spans | Family::CollectorSpans | Family::Resources | Family::GenAi(_) => selection.windows.range(),
        };
        let attributes = if selection.needs_attributes() {
            self.attributes(range).await?
        } else {
            Attributes::default()
        };
        Ok(selection.prepare(self.tenant, &attributes)?)
    }

    /// The series of a selection. As they are, they have the name of their metric.
    pub(super) async fn select(&mut self, selection: Selection) -> Result<Vec<Series>, ApiError> {
        let fetched = self.fetch(selection).await?;
        self.series(fetched, None).await
    }

    async fn fetch(&mut self, selection: Selection) -> Result<FetchedGroups, ApiError> {
        let prepared = self.prepare(selection).await?.for_usage()?;
        let answer = self.groups(&prepared.plan).await?;
        Ok(FetchedGroups { prepared, answer })
    }

    async fn series(
        &self,
        fetched: FetchedGroups,
        frequent: Option<Arc<FrequentNames>>,
    ) -> Result<Vec<Series>, ApiError> {
        let FetchedGroups { prepared, answer } = fetched;
        let metric = prepared.selection.metric;
        let series = self.session.work(move |context| {
            let mut found = prepared.series(&answer.groups, frequent.as_deref(), context)?;
            if prepared.selection.scale == Scale::Latest {
                let names = found.iter_mut().map(|series| &mut series.labels);
                names.for_each(|labels| drop(labels.insert(NAME.into(), metric.name.to_owned())));
            }
            Ok::<_, ApiError>(found)
        });
        priced(metric, series.await?, self.gigabyte_price)
    }

    /// The series of each selection, with the same span names folded in all of them.
    async fn select_all(&mut self, selections: Vec<Selection>) -> Result<Vec<Vec<Series>>, ApiError> {
        let mut selected = vec![Vec::new(); selections.len()];
        // Groups with span names wait until the names of all selections are known.
        let mut waiting = Vec::new();
        let mut reserved = 0;
        for (index, selection) in selections.into_iter().enumerate() {
            let fetched = self.fetch(selection).await?;
            if self.max_span_names.is_none() || !fetched.prepared.has_span_names() {
                selected[index] = self.series(fetched, None).await?;
                continue;
            }
            // They count against the limit while further plans run. After an error the session ends, which releases them.
            if index + 1 < selected.len() {
                let bytes = fetched.answer.groups.memory_bytes();
                self.session.context().reserve(bytes, "counting span names")?;
                reserved += bytes;
            }
            waiting.push((index, fetched));
        }
        let Some(limit) = self.max_span_names.filter(|_| !waiting.is_empty()) else {
            return Ok(selected);
        };
        let choose = move |_: &QueryContext| {
            let frequent = frequent_names(waiting.iter().map(|(_, fetched)| fetched), limit)?;
            Ok::<_, ApiError>((waiting, frequent.map(Arc::new)))
        };
        let (waiting, frequent) = self.session.work(choose).await?;
        self.session.context().release(reserved);
        self.has_folded |= frequent.is_some();
        for (index, fetched) in waiting {
            selected[index] = self.series(fetched, frequent.clone()).await?;
        }
        Ok(selected)
    }

    /// What `read` finds in the groups of a selection, each with the labels of its series.
    pub(super) async fn each<T: Send + 'static>(
        &self,
        prepared: Prepared,
        read: fn(&Groups, usize) -> Option<T>,
    ) -> Result<Vec<(Labels, T)>, ApiError> {
        let Answer::Groups { groups, .. } = self.ask(prepared.plan.clone()).await? else {
            return Err(ApiError::unexpected());
        };
        self.session.work(move |_| Ok(prepared.each(&groups, read)?)).await
    }

    /// What a program is worth.
    pub(super) async fn compute(&mut self, program: Program, steps: Steps) -> Result<Value, ApiError> {
        let Program { root, selections } = program;
        let selected = self.select_all(selections).await?;
        self.session
            .work(move |context| compute(&root, &selected, &steps, context))
            .await
    }

    /// A warning if rare span names were folded so far.
    pub(super) fn folding_warning(&self) -> Option<String> {
        self.max_span_names.filter(|_| self.has_folded).map(folding::warning)
    }

    /// Whether spans of a thinned day were counted so far.
    pub(super) fn is_of_thinned_days(&self) -> bool {
        self.session.context().thinned().is_set()
    }

    /// Whether some numbers so far are estimated from a sample of the links of messages.
    pub(super) fn is_estimated(&self) -> bool {
        self.session.context().is_estimated()
    }

    /// To be called when all is answered: whether it leaves out what could not be reached.
    pub(super) fn end(self) -> bool {
        self.session.answered();
        self.session.is_partial()
    }
}

/// The `limit` most frequent span names of all selections; `None` if there are no more than that.
fn frequent_names<'f>(
    all: impl Iterator<Item = &'f FetchedGroups> + Clone,
    limit: usize,
) -> Result<Option<FrequentNames>, QueryError> {
    // Most queries are within the limit, which the keys of their groups show without building any labels.
    let mut distinct = HashSet::new();
    for FetchedGroups { prepared, answer } in all.clone() {
        give_way()?;
        for name in prepared.span_names(&answer.groups) {
            if distinct.insert(name) && distinct.len() > limit {
                break;
            }
        }
    }
    if distinct.len() <= limit {
        return Ok(None);
    }
    let mut counts = SpanNameCounts::default();
    for FetchedGroups { prepared, answer } in all {
        counts.merge(prepared.count_span_names(&answer.groups)?);
    }
    Ok(counts.most_frequent(limit))
}
