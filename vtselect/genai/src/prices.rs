//! Token prices from the `--prices.config` file. Costs are never stored, so a price change applies to all spans
//! immediately.

use super::GenAiField;
use super::formulas::{self, DEFAULT_CURRENCY, TokenRates};
use clap::Args;
use common_base::reload::HotReloaded;
use common_model::date::{Date, DateError};
use common_model::text;
use common_model::time::NANOS_PER_DAY;
use common_model::value::AttrValue;
use common_plan::query::{Column, ComputedColumn, Predicate, QueryPlan, SpanExpr, SpanField, SpanFilter};
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Limited because all prices are sent with each plan that uses a cost, and a call's model is matched against them one
/// by one.
const MAX_PRICE_ENTRIES: usize = 1_000;

/// Maximum price of a million tokens, in any currency.
const MAX_PRICE: f64 = 1e9;

/// Command-line flags for LLM prices.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct PricesConfig {
    /// TOML file with LLM prices, used to compute the cost of model calls. The file is reloaded when it changes. Default: none, so
    /// only calls that report their own cost have one
    #[arg(long = "prices.config", value_name = "FILE")]
    pub prices_config: Option<PathBuf>,
}

impl PricesConfig {
    /// Reads the file, if one is configured, and watches it for changes. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is invalid.
    pub fn watch(&self) -> io::Result<HotReloaded<ModelPrices>> {
        let Some(path) = self.prices_config.clone() else {
            return Ok(ModelPrices::default().into());
        };
        HotReloaded::watch("prices", vec![path.clone()], move || read_prices(&path))
    }
}

fn read_prices(path: &Path) -> io::Result<ModelPrices> {
    let config_error = |kind, reason: &dyn std::fmt::Display| {
        io::Error::new(kind, format!("invalid --prices.config {}: {reason}", path.display()))
    };
    let text = text::read(path).map_err(|error| config_error(error.kind(), &error))?;
    ModelPrices::parse(&text).map_err(|reason| config_error(io::ErrorKind::InvalidData, &reason))
}

/// The prices of models, in the form of the computed columns that depend on them.
#[derive(Clone, Debug)]
pub struct ModelPrices {
    currency: Arc<str>,
    columns: Vec<ComputedColumn>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PriceFile {
    currency: Option<String>,
    #[serde(default, rename = "model")]
    models: Vec<ModelPrice>,
}

/// One `[[model]]` entry. Prices are per million tokens.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModelPrice {
    #[serde(rename = "match")]
    pattern: String,
    /// The first date on which the prices apply, with or without quotes
    from: Option<toml::Value>,
    input: f64,
    cache_read: Option<f64>,
    cache_write: Option<f64>,
    output: Option<f64>,
}

/// No prices.
impl Default for ModelPrices {
    fn default() -> Self {
        Self {
            currency: DEFAULT_CURRENCY.into(),
            columns: Vec::new(),
        }
    }
}

/// The reason why the contents of a price file are invalid.
#[derive(Debug, thiserror::Error)]
pub enum PricesError {
    #[error("{0}")]
    Syntax(String),
    #[error("currency: expected three capital letters, such as \"USD\" or \"EUR\", got {0:?}")]
    InvalidCurrency(String),
    #[error("{0} entries exceed the limit of {MAX_PRICE_ENTRIES}")]
    TooManyEntries(usize),
    #[error("[[model]] {number} (match = {pattern:?}): {reason}")]
    InvalidEntry {
        number: usize,
        pattern: String,
        reason: PriceEntryError,
    },
}

/// The reason why a `[[model]]` entry is invalid.
#[derive(Debug, thiserror::Error)]
pub enum PriceEntryError {
    #[error("an earlier entry has the same match and from")]
    Duplicate,
    #[error("match {0}")]
    InvalidPattern(&'static str),
    #[error("{key}: expected a price from 0 to {MAX_PRICE}, got {price}")]
    InvalidPrice { key: &'static str, price: f64 },
    #[error("from: expected a date, got {0}")]
    NotADate(&'static str),
    #[error("from: {0}")]
    InvalidDate(DateError),
}

impl ModelPrices {
    /// Parses a price file.
    ///
    /// # Errors
    /// Fails if the syntax, the currency or an entry is invalid.
    pub fn parse(text: &str) -> Result<Self, PricesError> {
        let file: PriceFile =
            toml::from_str(text).map_err(|error| PricesError::Syntax(text::toml_error(text, &error)))?;
        let currency = file.currency.as_deref().unwrap_or(DEFAULT_CURRENCY);
        if currency.len() != 3 || !currency.bytes().all(|letter| letter.is_ascii_uppercase()) {
            return Err(PricesError::InvalidCurrency(currency.to_owned()));
        }
        let models = sort_by_precedence(&file.models)?;
        let rates = TokenRates {
            input: rate(&models, |model| Some(model.input)),
            cache_read: rate(&models, |model| model.cache_read.or(Some(model.input))),
            cache_write: rate(&models, |model| model.cache_write.or(Some(model.input))),
            output: rate(&models, |model| model.output),
        };
        let columns = vec![
            ComputedColumn::new(GenAiField::Cost.name(), formulas::cost(currency, Some(rates))),
            ComputedColumn::new(GenAiField::Currency.name(), formulas::currency(currency)),
        ];
        let currency = currency.into();
        Ok(Self { currency, columns })
    }

    /// Returns the currency of all costs, such as `USD`.
    pub fn currency(&self) -> &str {
        &self.currency
    }

    /// Returns the column of a field, using these prices.
    pub fn column(&self, field: GenAiField) -> ComputedColumn {
        self.priced_column(field.name())
            .cloned()
            .unwrap_or_else(|| field.computed())
    }

    /// Replaces the price-dependent columns of a plan with ones that use these prices.
    pub fn apply(&self, plan: &mut QueryPlan) {
        plan.for_each_column_mut(&mut |column| {
            if let Column::Computed(computed) = column
                && let Some(priced) = self.priced_column(computed.name())
            {
                computed.clone_from(priced);
            }
        });
    }

    fn priced_column(&self, name: &str) -> Option<&ComputedColumn> {
        self.columns.iter().find(|column| column.name() == name)
    }
}

/// Validates the entries and returns them with their start dates, in matching order: longest pattern first, and for the
/// same pattern the latest date first. This way `big*` does not price `big-mini` just because it is listed above
/// `big-mini*`.
fn sort_by_precedence(models: &[ModelPrice]) -> Result<Vec<(&ModelPrice, Option<Date>)>, PricesError> {
    if models.len() > MAX_PRICE_ENTRIES {
        return Err(PricesError::TooManyEntries(models.len()));
    }
    let mut ordered = Vec::with_capacity(models.len());
    let mut seen = BTreeSet::new();
    for (number, model) in (1..).zip(models) {
        let entry_error = |reason| PricesError::InvalidEntry {
            number,
            pattern: model.pattern.clone(),
            reason,
        };
        model.validate().map_err(entry_error)?;
        let from = model.first_day().map_err(entry_error)?;
        if !seen.insert((&model.pattern, from)) {
            return Err(entry_error(PriceEntryError::Duplicate));
        }
        ordered.push((model, from));
    }
    ordered.sort_by_key(|(model, from)| {
        let literal_chars = model.pattern.chars().filter(|letter| *letter != '*').count();
        (Reverse(literal_chars), model.pattern.contains('*'), Reverse(*from))
    });
    Ok(ordered)
}

impl ModelPrice {
    fn validate(&self) -> Result<(), PriceEntryError> {
        let pattern = &self.pattern;
        if pattern.is_empty() || pattern.trim() != pattern {
            return Err(PriceEntryError::InvalidPattern(
                "must not be empty, and must not begin or end with a space",
            ));
        }
        if pattern.contains(['^', '$', '|', '\\', '?']) || pattern.contains(".*") {
            return Err(PriceEntryError::InvalidPattern(
                "is a name with * wildcards, not a regular expression",
            ));
        }
        let prices = [
            ("input", Some(self.input)),
            ("cache_read", self.cache_read),
            ("cache_write", self.cache_write),
            ("output", self.output),
        ];
        for (key, price) in prices {
            if let Some(price) = price.filter(|price| !(0.0..=MAX_PRICE).contains(price)) {
                return Err(PriceEntryError::InvalidPrice { key, price });
            }
        }
        Ok(())
    }

    fn first_day(&self) -> Result<Option<Date>, PriceEntryError> {
        let day = match &self.from {
            None => return Ok(None),
            Some(toml::Value::String(day)) => day.clone(),
            Some(toml::Value::Datetime(day)) => day.to_string(),
            Some(other) => return Err(PriceEntryError::NotADate(other.type_str())),
        };
        day.parse().map(Some).map_err(PriceEntryError::InvalidDate)
    }
}

/// Returns an expression for one price of the first entry that matches a span.
fn rate(models: &[(&ModelPrice, Option<Date>)], price: fn(&ModelPrice) -> Option<f64>) -> SpanExpr {
    let case = |(model, from): &(&ModelPrice, Option<Date>)| {
        // An entry without this price yields a non-numeric value, so that the next entry is not used as a fallback.
        let price = SpanExpr::Value(price(model).map_or(AttrValue::Empty, AttrValue::Double));
        let price = match from {
            Some(day) => SpanExpr::when(starts_on_or_after(*day), price),
            None => price,
        };
        (Arc::from(model.pattern.as_str()), price)
    };
    SpanExpr::by_text(formulas::model_names(), models.iter().map(case).collect())
}

fn starts_on_or_after(day: Date) -> SpanFilter {
    let min = i128::from(day.0) * i128::from(NANOS_PER_DAY);
    let max = u64::MAX.into();
    SpanFilter::Test(Column::Field(SpanField::Start), Predicate::Int { min, max })
}
