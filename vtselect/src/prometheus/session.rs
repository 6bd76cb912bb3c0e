//! The session of a call: it turns selections into plans, and their answers into series.

use super::PrometheusApi;
use super::compute::{Value, compute};
use super::error::ApiError;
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
use common::ids::TenantId;
use common::query::{Answer, CatalogueQuery, Column, Filter, Groups, Plan, Shape};
use common::time::TimeRange;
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
}

impl PromqlSession {
    /// Waits for the call's turn.
    pub(super) async fn begin(api: &PrometheusApi, call: &Call) -> Result<Self, ApiError> {
        Self::new(api, call.tenant, call.duration("timeout")?, call.asked()?).await
    }

    /// Waits for a turn.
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
        let (metric, is_plain) = (selection.metric, selection.scale == Scale::Latest);
        let prepared = self.prepare(selection).await?.for_usage()?;
        let answer = self.groups(&prepared.plan).await?;
        let series = self.session.work(move |context| {
            let mut found = prepared.series(&answer.groups, context)?;
            if is_plain {
                let names = found.iter_mut().map(|series| &mut series.labels);
                names.for_each(|labels| drop(labels.insert(NAME.into(), metric.name.to_owned())));
            }
            Ok::<_, ApiError>(found)
        });
        priced(metric, series.await?, self.gigabyte_price)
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
        let mut selected = Vec::with_capacity(selections.len());
        for selection in selections {
            selected.push(self.select(selection).await?);
        }
        self.session
            .work(move |context| compute(&root, &selected, &steps, context))
            .await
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
