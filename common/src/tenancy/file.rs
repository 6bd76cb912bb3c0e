//! The file of tenants: its form in TOML, and what it means.

use crate::config::ByteSize;
use crate::ids::TenantId;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::{HashMap, HashSet};
use std::str::FromStr;

/// What a tenant may use of one process; 0 is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Limits {
    pub spans_per_second: u64,
    /// Of requests' bodies, after decompression
    pub bytes_per_second: u64,
    pub concurrent_queries: u32,
}

/// All tenants that have a name or a limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tenants {
    names: HashMap<String, TenantId>,
    /// Of tenants that the file does not list
    others: Limits,
    listed: HashMap<TenantId, Limits>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    #[serde(default)]
    limits: LimitsForm,
    #[serde(default, rename = "tenant")]
    tenants: Vec<TenantForm>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct LimitsForm {
    #[serde(default, deserialize_with = "number")]
    spans_per_second: Option<u64>,
    bytes_per_second: Option<SizeForm>,
    #[serde(default, deserialize_with = "number")]
    concurrent_queries: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TenantForm {
    id: String,
    #[serde(default)]
    names: Vec<String>,
    #[serde(default, deserialize_with = "number")]
    spans_per_second: Option<u64>,
    bytes_per_second: Option<SizeForm>,
    #[serde(default, deserialize_with = "number")]
    concurrent_queries: Option<u32>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected an integer number of bytes, or a size such as \"50MiB\""
)]
enum SizeForm {
    Bytes(u64),
    Text(String),
}

/// A whole number, which may stand in quotes, as those of flags may.
fn number<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<Option<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a non-negative integer")]
    enum Form {
        Number(u64),
        Text(String),
    }
    let number = match Form::deserialize(deserializer)? {
        Form::Number(number) => Some(number),
        Form::Text(text) => text.trim().parse().ok(),
    };
    let number = number.and_then(|number| T::try_from(number).ok());
    number
        .map(Some)
        .ok_or_else(|| D::Error::custom("expected a non-negative integer"))
}

impl FromStr for Tenants {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form: Form = toml::from_str(text).map_err(|error| crate::text::toml_error(text, &error))?;
        let mut tenants = Self {
            others: limits(form.limits, Limits::default())?,
            ..Self::default()
        };
        let mut ids = HashSet::new();
        for tenant in form.tenants {
            let id: TenantId = tenant.id.parse().map_err(|error| format!("id: {error}"))?;
            if !ids.insert(id) {
                return Err(format!("tenant {:?} is defined twice", tenant.id));
            }
            for name in tenant.names {
                let name = name.trim().to_owned();
                if name.is_empty() {
                    return Err(format!("tenant {:?} has an empty name", tenant.id));
                }
                if tenants.names.insert(name.clone(), id).is_some() {
                    return Err(format!("the name {name:?} is used by two tenants"));
                }
            }
            let own = LimitsForm {
                spans_per_second: tenant.spans_per_second,
                bytes_per_second: tenant.bytes_per_second,
                concurrent_queries: tenant.concurrent_queries,
            };
            let own = limits(own, tenants.others).map_err(|error| format!("tenant {:?}: {error}", tenant.id))?;
            tenants.listed.insert(id, own);
        }
        Ok(tenants)
    }
}

/// What is not given is as in `default`.
fn limits(form: LimitsForm, default: Limits) -> Result<Limits, String> {
    let bytes = match form.bytes_per_second {
        None => default.bytes_per_second,
        Some(SizeForm::Bytes(bytes)) => bytes,
        Some(SizeForm::Text(text)) => {
            let size: ByteSize = text.parse().map_err(|error| format!("bytes_per_second: {error}"))?;
            size.bytes()
        }
    };
    Ok(Limits {
        spans_per_second: form.spans_per_second.unwrap_or(default.spans_per_second),
        bytes_per_second: bytes,
        concurrent_queries: form.concurrent_queries.unwrap_or(default.concurrent_queries),
    })
}

impl Tenants {
    pub fn by_name(&self, name: &str) -> Option<TenantId> {
        self.names.get(name).copied()
    }

    /// All names, each with its tenant; one may have several.
    pub fn names(&self) -> impl Iterator<Item = (&str, TenantId)> {
        self.names.iter().map(|(name, tenant)| (name.as_str(), *tenant))
    }

    pub fn limits(&self, tenant: TenantId) -> Limits {
        self.listed.get(&tenant).copied().unwrap_or(self.others)
    }

    /// Whether the file lists it, so that metrics may name it.
    pub fn is_listed(&self, tenant: TenantId) -> bool {
        self.listed.contains_key(&tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_have_the_common_limits_where_they_have_none_of_their_own() {
        let text = "[limits]\nspans_per_second = 10\nbytes_per_second = \"1KiB\"\n\
                    [[tenant]]\nid = \"1:2\"\nnames = [\"a\", \"b\"]\nspans_per_second = 0\nconcurrent_queries = \"3\"\n";
        let tenants: Tenants = text.parse().unwrap();
        let tenant = TenantId::new(1, 2);
        assert_eq!(tenants.by_name("b"), Some(tenant));
        let limits = |spans, bytes, queries| Limits {
            spans_per_second: spans,
            bytes_per_second: bytes,
            concurrent_queries: queries,
        };
        assert_eq!(tenants.limits(tenant), limits(0, 1_024, 3));
        assert_eq!(tenants.limits(TenantId::default()), limits(10, 1_024, 0));
        assert!(tenants.is_listed(tenant) && !tenants.is_listed(TenantId::default()));
    }

    #[test]
    fn mistakes_are_named() {
        for (text, expected) in [
            ("[[tenant]]\nid = \"a\"", "unsigned 32-bit"),
            ("[[tenant]]\nid = \"1\"\n[[tenant]]\nid = \"1:0\"", "twice"),
            (
                "[[tenant]]\nid = \"1\"\nnames = [\"x\"]\n[[tenant]]\nid = \"2\"\nnames = [\"x\"]",
                "two tenants",
            ),
            ("[[tenant]]\nid = \"1\"\nnames = [\" \"]", "empty name"),
            ("[limits]\nspans = 1", "unknown field"),
            ("[limits]\nbytes_per_second = \"fast\"", "bytes_per_second"),
            ("[limits]\nbytes_per_second = 5e7", "integer number of bytes"),
            (
                "[limits]\nspans_per_second = \"many\"",
                "expected a non-negative integer",
            ),
            (
                "[limits]\nconcurrent_queries = 5000000000",
                "expected a non-negative integer",
            ),
        ] {
            let error = text.parse::<Tenants>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
