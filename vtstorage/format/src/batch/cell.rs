//! Cells: a compact 16-byte representation of one value of a row.

use crate::rows::CellKind;

/// The location of a byte string in a batch's arena.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ArenaSlice {
    pub offset: u32,
    pub len: u32,
}

/// The value of a cell: a number, a bool, or a slice of the arena.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum CellValue {
    Empty,
    Bool(bool),
    Int(i64),
    Double(f64),
    /// A value of kind `Str`, `Bytes`, `Array` or `Map`.
    ByteString(CellKind, ArenaSlice),
}

/// A value and the column it belongs to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BatchCell {
    /// Index into the columns of the cell's table.
    pub column: u16,
    pub kind: CellKind,
    len: u32,
    bits: u64,
}

impl BatchCell {
    pub fn new(column: u16, value: CellValue) -> Self {
        let (kind, len, bits) = match value {
            CellValue::Empty => (CellKind::Empty, 0, 0),
            CellValue::Bool(b) => (CellKind::Bool, 0, u64::from(b)),
            CellValue::Int(i) => (CellKind::Int, 0, i.cast_unsigned()),
            CellValue::Double(d) => (CellKind::Double, 0, d.to_bits()),
            CellValue::ByteString(kind, text) => (kind, text.len, u64::from(text.offset)),
        };
        Self {
            column,
            kind,
            len,
            bits,
        }
    }

    /// Returns the bit pattern of a number, or 0 or 1 for a bool.
    #[inline]
    pub fn bits(&self) -> u64 {
        self.bits
    }

    /// Returns the location of a byte string value in the arena.
    #[inline]
    pub fn slice(&self) -> ArenaSlice {
        ArenaSlice {
            offset: (self.bits & 0xffff_ffff) as u32,
            len: self.len,
        }
    }

    pub fn value(&self) -> CellValue {
        match self.kind {
            CellKind::Empty => CellValue::Empty,
            CellKind::Bool => CellValue::Bool(self.bits != 0),
            CellKind::Int => CellValue::Int(self.bits.cast_signed()),
            CellKind::Double => CellValue::Double(f64::from_bits(self.bits)),
            kind => CellValue::ByteString(kind, self.slice()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_is_16_bytes_and_preserves_its_value() {
        assert_eq!(size_of::<BatchCell>(), 16);
        for value in [
            CellValue::Empty,
            CellValue::Bool(true),
            CellValue::Int(-7),
            CellValue::Double(-0.5),
            CellValue::ByteString(
                CellKind::Map,
                ArenaSlice {
                    offset: u32::MAX,
                    len: 3,
                },
            ),
        ] {
            assert_eq!(BatchCell::new(9, value).value(), value);
        }
    }
}
