//! State that selects one row of a group: an arbitrary row, or the one with the minimum or maximum value of a field.

use common_plan::query::natural_order::OrderKey;
use common_plan::query::states::PickStrategy;

use crate::exec::stats::ArcStr;

/// Holds the requested non-empty fields of the row selected so far.
#[derive(Debug, Clone, PartialEq)]
pub struct PickedRowState {
    pick: PickStrategy,
    best: Option<BestRowSoFar>,
}

#[derive(Debug, Clone, PartialEq)]
struct BestRowSoFar {
    key: OrderKey,
    value: ArcStr,
    fields: Vec<(ArcStr, ArcStr)>,
}

impl PickedRowState {
    /// Creates an empty state.
    pub fn new(pick: PickStrategy) -> Self {
        Self { pick, best: None }
    }

    /// True if no later row can replace the selected one.
    pub fn is_final(&self) -> bool {
        self.pick == PickStrategy::Any && self.best.is_some()
    }

    /// Offers a row whose selecting field is `value`. Rows with an empty value are skipped, except with
    /// [`PickStrategy::Any`], which ignores the value. `fields` is called only if the row is selected.
    pub fn update(&mut self, value: &ArcStr, fields: impl FnOnce() -> Vec<(ArcStr, ArcStr)>) {
        let key = match self.pick {
            PickStrategy::Any if self.best.is_some() => return,
            PickStrategy::Any => OrderKey::Empty,
            PickStrategy::By(_) if value.is_empty() || self.best.as_ref().is_some_and(|best| best.value == *value) => {
                return;
            }
            PickStrategy::By(_) => OrderKey::new(value),
        };
        if self.is_better(&key) {
            self.best = Some(BestRowSoFar {
                key,
                value: value.clone(),
                fields: fields(),
            });
        }
    }

    /// Returns the fields of the selected row, or none if no row was selected.
    pub fn fields(&self) -> &[(ArcStr, ArcStr)] {
        self.best.as_ref().map_or(&[], |best| &best.fields)
    }

    fn is_better(&self, key: &OrderKey) -> bool {
        self.pick.prefers(key, self.best.as_ref().map(|best| &best.key))
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let pair = |(name, value): &(ArcStr, ArcStr)| name.len() + value.len() + 2 * (size_of::<ArcStr>() + 16);
        let fields = self.best.as_ref().map_or(0, |best| best.fields.iter().map(pair).sum());
        fields + size_of::<BestRowSoFar>()
    }
}
