//! Infers the storage type of a column: the narrowest type that can hold all its values and reproduce them exactly.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::query::scalar::{format_float, format_ipv4, parse_float, parse_int, parse_ipv4, parse_iso8601, parse_uint};

/// Maximum number of distinct values in a dictionary.
const MAX_DICT_VALUES: usize = 8;
/// Maximum total size of the values in a dictionary.
const MAX_DICT_BYTES: usize = 256;

/// The type of a stored column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueType {
    Const,
    Dict,
    String,
    Uint8,
    Uint16,
    Uint32,
    Uint64,
    Int64,
    Float64,
    Ipv4,
    Iso8601,
    Time,
}

impl ValueType {
    /// Parses a type name. Returns `None` for an unknown name.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "const" => Self::Const,
            "dict" => Self::Dict,
            "string" => Self::String,
            "uint8" => Self::Uint8,
            "uint16" => Self::Uint16,
            "uint32" => Self::Uint32,
            "uint64" => Self::Uint64,
            "int64" => Self::Int64,
            "float64" => Self::Float64,
            "ipv4" => Self::Ipv4,
            "iso8601" => Self::Iso8601,
            "time" => Self::Time,
            _ => return None,
        })
    }

    /// Returns the type of a column with these values, or `None` if all are empty, since such a column is not stored.
    pub fn for_column<'v>(values: impl IntoIterator<Item = &'v str> + Clone) -> Option<Self> {
        let mut distinct = BTreeSet::new();
        for value in values.clone() {
            distinct.insert(value);
            if distinct.len() > MAX_DICT_VALUES {
                return Some(Self::for_non_dict_column(values));
            }
        }
        if distinct.iter().all(|value| value.is_empty()) {
            None
        } else if distinct.len() == 1 {
            Some(Self::Const)
        } else if distinct.iter().map(|value| value.len()).sum::<usize>() <= MAX_DICT_BYTES {
            Some(Self::Dict)
        } else {
            Some(Self::for_non_dict_column(values))
        }
    }

    fn for_non_dict_column<'v>(values: impl IntoIterator<Item = &'v str> + Clone) -> Self {
        let all = |test: fn(&str) -> bool| values.clone().into_iter().all(test);
        if let Some(max) = max_uint(values.clone()) {
            return match max {
                0..=0xff => Self::Uint8,
                0x100..=0xffff => Self::Uint16,
                0x1_0000..=0xffff_ffff => Self::Uint32,
                _ => Self::Uint64,
            };
        }
        if all(|v| parse_int(v).is_some_and(|n| n.to_string() == v)) {
            Self::Int64
        } else if all(|v| parse_float(v).is_some_and(|f| format_float(f) == v)) {
            Self::Float64
        } else if all(|v| parse_ipv4(v).is_some_and(|ip| format_ipv4(ip) == v)) {
            Self::Ipv4
        } else if all(|v| parse_iso8601(v).is_some()) {
            Self::Iso8601
        } else {
            Self::String
        }
    }
}

fn max_uint<'v>(values: impl IntoIterator<Item = &'v str>) -> Option<u64> {
    values.into_iter().try_fold(0, |max, value| {
        let n = parse_uint(value).filter(|_| !value.contains('_'))?;
        Some(n.max(max))
    })
}
