//! `field_names`: the names of fields with the number of rows that have a value.

use std::collections::BTreeMap;

use super::super::super::ast::pipes::NamedResult;
use super::super::{Account, ExecError, Flow, Out, Pipe, Rows, Text};

pub(super) struct FieldNames {
    shape: NamedResult,
    hits: BTreeMap<Text, u64>,
    account: Account,
}

impl FieldNames {
    pub(super) fn new(shape: &NamedResult, account: Account) -> Self {
        Self {
            shape: shape.clone(),
            hits: BTreeMap::new(),
            account,
        }
    }
}

impl Pipe for FieldNames {
    fn push(&mut self, rows: Rows, _: &mut Out<'_>) -> Result<Flow, ExecError> {
        for column in &rows.columns {
            let filled = column.values.iter().enumerate().filter(|(_, value)| !value.is_empty());
            let values: u64 = filled.map(|(row, _)| u64::from(rows.weight(row))).sum();
            match self.hits.get_mut(&column.name) {
                Some(hits) => *hits += values,
                None if values > 0 => {
                    self.account.grow(column.name.len() + 64)?;
                    self.hits.insert(column.name.clone(), values);
                }
                None => {}
            }
        }
        Ok(Flow::More)
    }

    fn finish(&mut self, out: &mut Out<'_>) -> Result<(), ExecError> {
        let mut rows = Rows::new(self.hits.len());
        rows.set(&self.shape.result, self.hits.keys().cloned().collect());
        rows.set(
            self.shape.hits(),
            self.hits.values().map(|hits| Text::from(hits.to_string())).collect(),
        );
        out(rows).map(drop)
    }
}
