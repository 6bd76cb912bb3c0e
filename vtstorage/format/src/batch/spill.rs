//! The encoding of spilled attributes. The attributes of a span, event or link that have no dedicated column are stored
//! together as one `KeyValueList`, called a spill list.

use super::CellKind;
use super::spans::write_bytes;
use common_model::otlp::view::{AttrView, ValueView};
use common_model::otlp::wire::{ProtobufError, ProtobufReader};

/// The field number of the items of a `KeyValueList`.
const ITEM_FIELD: u32 = 1;

/// One attribute of a spill list.
#[derive(Clone, Copy, Debug)]
pub struct SpilledAttribute<'a> {
    pub key: &'a str,
    pub value: ValueView<'a>,
    /// The encoded `KeyValue`.
    pub message: &'a [u8],
}

impl SpilledAttribute<'_> {
    /// Appends the attribute to another spill list.
    pub fn append_to(&self, list: &mut Vec<u8>) {
        write_bytes(ITEM_FIELD, self.message, list);
    }
}

/// Iterates over the attributes of a spill list in order. Callers must stop at the first error.
pub fn spilled_attributes(list: &[u8]) -> impl Iterator<Item = Result<SpilledAttribute<'_>, ProtobufError>> {
    let mut fields = ProtobufReader::new(list);
    std::iter::from_fn(move || next_attribute(&mut fields).transpose())
}

fn next_attribute<'a>(fields: &mut ProtobufReader<'a>) -> Result<Option<SpilledAttribute<'a>>, ProtobufError> {
    while let Some(field) = fields.next_field()? {
        if field.number == ITEM_FIELD {
            let message = field.bytes()?;
            let AttrView { key, value } = AttrView::read(message)?;
            return Ok(Some(SpilledAttribute { key, value, message }));
        }
    }
    Ok(None)
}

impl CellKind {
    /// Returns the kind of the cell that would hold this value.
    pub fn from_value(value: &ValueView<'_>) -> Self {
        match value {
            ValueView::Empty => Self::Empty,
            ValueView::Str(_) => Self::Str,
            ValueView::Bool(_) => Self::Bool,
            ValueView::Int(_) => Self::Int,
            ValueView::Double(_) => Self::Double,
            ValueView::Bytes(_) => Self::Bytes,
            ValueView::Array(_) => Self::Array,
            ValueView::Map(_) => Self::Map,
        }
    }
}
