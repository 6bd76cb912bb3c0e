//! What tokens cost: the file of `--prices.config`. Nothing of it is stored, so a changed price holds for all spans at once.

use super::Field;
use super::formulas::{self, DOLLARS, Rates};
use clap::Args;
use common::date::Date;
use common::query::{Column, ComputedColumn, Expr, Filter, Plan, Predicate, SpanField};
use common::reload::Reloaded;
use common::text;
use common::time::NANOS_PER_DAY;
use common::value::AttrValue;
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// All prices travel with each plan that asks for a cost, and a call's model is compared with one after the other.
const MOST_ENTRIES: usize = 1_000;

/// Of a million tokens, in any currency.
const HIGHEST_PRICE: f64 = 1e9;

/// The flag for prices.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct PricesConfig {
    /// TOML file with LLM prices, used to compute the cost of model calls. The file is reloaded when it changes. Default: none, so
    /// only calls that report their own cost have one
    #[arg(long = "prices.config", value_name = "FILE")]
    pub prices_config: Option<PathBuf>,
}

impl PricesConfig {
    /// Reads the file, if one is given. To be called within a runtime.
    ///
    /// # Errors
    /// When it cannot be read, or something in it is wrong.
    pub fn watch(&self) -> io::Result<Reloaded<Prices>> {
        let Some(path) = self.prices_config.clone() else {
            return Ok(Prices::default().into());
        };
        Reloaded::watch("prices", vec![path.clone()], move || read(&path))
    }
}

fn read(path: &Path) -> io::Result<Prices> {
    let bad = |kind, reason: &dyn std::fmt::Display| {
        io::Error::new(kind, format!("invalid --prices.config {}: {reason}", path.display()))
    };
    let text = text::read(path).map_err(|error| bad(error.kind(), &error))?;
    Prices::parse(&text).map_err(|reason| bad(io::ErrorKind::InvalidData, &reason))
}

/// The prices of models, as the columns that depend on them.
#[derive(Clone, Debug)]
pub struct Prices {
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

/// Prices are those of a million tokens.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModelPrice {
    #[serde(rename = "match")]
    pattern: String,
    /// A day, with or without quotes
    from: Option<toml::Value>,
    input: f64,
    cache_read: Option<f64>,
    cache_write: Option<f64>,
    output: Option<f64>,
}

/// No prices.
impl Default for Prices {
    fn default() -> Self {
        Self {
            currency: DOLLARS.into(),
            columns: Vec::new(),
        }
    }
}

impl Prices {
    /// # Errors
    /// With what is wrong in the file, and where.
    pub fn parse(text: &str) -> Result<Self, String> {
        let file: PriceFile = toml::from_str(text).map_err(|error| text::toml_error(text, &error))?;
        let currency = file.currency.as_deref().unwrap_or(DOLLARS);
        if currency.len() != 3 || !currency.bytes().all(|letter| letter.is_ascii_uppercase()) {
            return Err(format!(
                "currency: expected three capital letters, such as \"USD\" or \"EUR\", got {currency:?}"
            ));
        }
        let models = in_order(&file.models)?;
        let rates = Rates {
            input: rate(&models, |model| Some(model.input)),
            cache_read: rate(&models, |model| model.cache_read.or(Some(model.input))),
            cache_write: rate(&models, |model| model.cache_write.or(Some(model.input))),
            output: rate(&models, |model| model.output),
        };
        let columns = vec![
            ComputedColumn::new(Field::Cost.name(), formulas::cost(currency, Some(rates))),
            ComputedColumn::new(Field::Currency.name(), formulas::currency(currency)),
        ];
        let currency = currency.into();
        Ok(Self { currency, columns })
    }

    /// That of all costs, such as `USD`.
    pub fn currency(&self) -> &str {
        &self.currency
    }

    /// The column of a field at these prices.
    pub fn column(&self, field: Field) -> ComputedColumn {
        self.own(field.name()).cloned().unwrap_or_else(|| field.computed())
    }

    /// Has a plan compute with these prices.
    pub fn apply(&self, plan: &mut Plan) {
        plan.each_column_mut(&mut |column| {
            if let Column::Computed(asked) = column
                && let Some(priced) = self.own(asked.name())
            {
                asked.clone_from(priced);
            }
        });
    }

    fn own(&self, name: &str) -> Option<&ComputedColumn> {
        self.columns.iter().find(|column| column.name() == name)
    }
}

/// The entries with their first days, in the order in which they are tried: the longest pattern first, and of one pattern the latest
/// day. So `big*` does not price `big-mini` only because it stands above `big-mini*`.
fn in_order(models: &[ModelPrice]) -> Result<Vec<(&ModelPrice, Option<Date>)>, String> {
    if models.len() > MOST_ENTRIES {
        return Err(format!("{} entries exceed the limit of {MOST_ENTRIES}", models.len()));
    }
    let (mut ordered, mut seen) = (Vec::with_capacity(models.len()), BTreeSet::new());
    for (number, model) in (1..).zip(models) {
        let of = |reason: &str| format!("[[model]] {number} (match = {:?}): {reason}", model.pattern);
        model.check().map_err(|reason| of(&reason))?;
        let from = model.first_day().map_err(|reason| of(&reason))?;
        if !seen.insert((&model.pattern, from)) {
            return Err(of("an earlier entry has the same match and from"));
        }
        ordered.push((model, from));
    }
    ordered.sort_by_key(|(model, from)| {
        let letters = model.pattern.chars().filter(|letter| *letter != '*').count();
        (Reverse(letters), model.pattern.contains('*'), Reverse(*from))
    });
    Ok(ordered)
}

impl ModelPrice {
    fn check(&self) -> Result<(), String> {
        let pattern = &self.pattern;
        if pattern.is_empty() || pattern.trim() != pattern {
            return Err("match must not be empty, and must not begin or end with a space".to_owned());
        }
        if pattern.contains(['^', '$', '|', '\\', '?']) || pattern.contains(".*") {
            return Err("match is a name with * wildcards, not a regular expression".to_owned());
        }
        let prices = [
            ("input", Some(self.input)),
            ("cache_read", self.cache_read),
            ("cache_write", self.cache_write),
            ("output", self.output),
        ];
        for (key, price) in prices {
            if let Some(price) = price.filter(|price| !(0.0..=HIGHEST_PRICE).contains(price)) {
                return Err(format!(
                    "{key}: expected a price from 0 to {HIGHEST_PRICE}, got {price}"
                ));
            }
        }
        Ok(())
    }

    fn first_day(&self) -> Result<Option<Date>, String> {
        let day = match &self.from {
            None => return Ok(None),
            Some(toml::Value::String(day)) => day.clone(),
            Some(toml::Value::Datetime(day)) => day.to_string(),
            Some(other) => return Err(format!("from: expected a date, got {}", other.type_str())),
        };
        day.parse().map(Some).map_err(|error| format!("from: {error}"))
    }
}

/// One price of the first entry that holds for a span.
fn rate(models: &[(&ModelPrice, Option<Date>)], price: fn(&ModelPrice) -> Option<f64>) -> Expr {
    let case = |(model, from): &(&ModelPrice, Option<Date>)| {
        // An entry without this price has a value that is no number: the next entry must not stand in for it.
        let price = Expr::Value(price(model).map_or(AttrValue::Empty, AttrValue::Double));
        let price = match from {
            Some(day) => Expr::when(since(*day), price),
            None => price,
        };
        (Arc::from(model.pattern.as_str()), price)
    };
    Expr::by_text(formulas::model_names(), models.iter().map(case).collect())
}

fn since(day: Date) -> Filter {
    let (min, max) = (i128::from(day.0) * i128::from(NANOS_PER_DAY), u64::MAX.into());
    Filter::Test(Column::Field(SpanField::Start), Predicate::Int { min, max })
}
