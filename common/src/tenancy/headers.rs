//! The tenant that a request's headers name: by number in `AccountID` and `ProjectID`, as VictoriaTraces has them, or by
//! name in `X-Scope-OrgID` and `x-tenant`. Metadata of gRPC are headers too.

use super::Tenants;
use crate::ids::TenantId;
use axum::http::HeaderMap;

pub const ACCOUNT: &str = "accountid";
pub const PROJECT: &str = "projectid";
const NAMES: [&str; 2] = ["x-scope-orgid", "x-tenant"];
/// As people write them
const SHOWN: [&str; 2] = ["X-Scope-OrgID", "x-tenant"];

/// All headers that name a tenant.
pub const HEADERS: [&str; 4] = [ACCOUNT, PROJECT, NAMES[0], NAMES[1]];

/// Why the tenant of a request is not known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TenantError {
    #[error("header {0} must be an unsigned 32-bit number")]
    NoNumber(&'static str),
    #[error("header {0} names an unknown tenant")]
    UnknownName(&'static str),
    #[error("the headers name different tenants")]
    Different,
}

/// Tenants that a request asks about beside the one that its headers have the number of. An extension of the request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OtherTenants(pub Vec<TenantId>);

/// The tenants of a header such as `X-Scope-OrgID: a|b`, each once; `None` where there is no such header.
///
/// # Errors
/// When a name is not known, or when another header names a tenant, too.
pub fn together(headers: &HeaderMap, tenants: &Tenants) -> Result<Option<Vec<TenantId>>, TenantError> {
    let several = |header: &str| headers.get(header).filter(|value| value.as_bytes().contains(&b'|'));
    let mut several = NAMES.iter().zip(SHOWN).map(|(header, shown)| (several(header), shown));
    let Some((Some(value), shown)) = several.find(|(value, _)| value.is_some()) else {
        return Ok(None);
    };
    if HEADERS.iter().flat_map(|header| headers.get_all(*header)).count() > 1 {
        return Err(TenantError::Different);
    }
    let unknown = TenantError::UnknownName(shown);
    let names = std::str::from_utf8(value.as_bytes()).map_err(|_| unknown.clone())?;
    let mut found = Vec::new();
    for name in names.split('|') {
        let tenant = tenants.by_name(name.trim()).ok_or_else(|| unknown.clone())?;
        if !found.contains(&tenant) {
            found.push(tenant);
        }
    }
    Ok(Some(found))
}

/// The tenant that the headers have the number of; 0 stands for a number that is missing or empty.
///
/// # Errors
/// When one of them is no number.
pub fn tenant_of(headers: &HeaderMap) -> Result<TenantId, TenantError> {
    Ok(number(headers)?.unwrap_or_default())
}

/// The tenant that the headers name, by number or by a name of `tenants`; `None` if they name none. Without `tenants`,
/// names are not looked at.
///
/// # Errors
/// When a number or a name is bad, or when the headers do not agree.
pub fn named(headers: &HeaderMap, tenants: Option<&Tenants>) -> Result<Option<TenantId>, TenantError> {
    for header in HEADERS {
        let mut values = headers.get_all(header).iter();
        let first = values.next();
        if values.any(|other| Some(other) != first) {
            return Err(TenantError::Different);
        }
    }
    let mut named = number(headers)?;
    let Some(tenants) = tenants else { return Ok(named) };
    for (header, shown) in NAMES.into_iter().zip(SHOWN) {
        let Some(value) = headers.get(header).filter(|value| !value.is_empty()) else {
            continue;
        };
        // `to_str` refuses all but ASCII.
        let name = std::str::from_utf8(value.as_bytes()).map_err(|_| TenantError::UnknownName(shown))?;
        let tenant = tenants.by_name(name.trim()).ok_or(TenantError::UnknownName(shown))?;
        if named.is_some_and(|other| other != tenant) {
            return Err(TenantError::Different);
        }
        named = Some(tenant);
    }
    Ok(named)
}

fn number(headers: &HeaderMap) -> Result<Option<TenantId>, TenantError> {
    let part = |header: &str, shown| match headers.get(header).map(|value| value.to_str().map(str::trim)) {
        None | Some(Ok("")) => Ok(None),
        Some(Ok(text)) => text.parse().map(Some).map_err(|_| TenantError::NoNumber(shown)),
        Some(Err(_)) => Err(TenantError::NoNumber(shown)),
    };
    Ok(match (part(ACCOUNT, "AccountID")?, part(PROJECT, "ProjectID")?) {
        (None, None) => None,
        (account, project) => Some(TenantId::new(account.unwrap_or(0), project.unwrap_or(0))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn each_number_defaults_to_zero() {
        for (pairs, tenant) in [
            (&[][..], TenantId::default()),
            (&[(ACCOUNT, "7"), (PROJECT, " 9 ")], TenantId::new(7, 9)),
            (&[(PROJECT, "4294967295"), (ACCOUNT, "")], TenantId::new(0, u32::MAX)),
        ] {
            assert_eq!(tenant_of(&headers(pairs)), Ok(tenant), "{pairs:?}");
        }
        for bad in ["-1", "4294967296", "a", "1:2"] {
            assert_eq!(
                tenant_of(&headers(&[(ACCOUNT, bad)])),
                Err(TenantError::NoNumber("AccountID"))
            );
        }
        let error = tenant_of(&headers(&[(PROJECT, "-1")])).unwrap_err();
        assert_eq!(error.to_string(), "header ProjectID must be an unsigned 32-bit number");
    }

    #[test]
    fn several_tenants_are_named_in_one_header() {
        let file = "[[tenant]]\nid = \"1:0\"\nnames = [\"a\", \"z\"]\n[[tenant]]\nid = \"2:0\"\nnames = [\"b\"]";
        let tenants: Tenants = file.parse().unwrap();
        let together = |pairs: &[(&'static str, &'static str)]| together(&headers(pairs), &tenants);
        let both = vec![TenantId::new(1, 0), TenantId::new(2, 0)];
        assert_eq!(together(&[("x-scope-orgid", "a|b|z")]), Ok(Some(both)));
        assert_eq!(together(&[("x-scope-orgid", "a")]), Ok(None));
        let unknown = Err(TenantError::UnknownName("x-tenant"));
        assert_eq!(together(&[("x-tenant", "a|c")]), unknown);
        assert_eq!(together(&[("x-tenant", "a|")]), unknown);
        let different = [("x-tenant", "a|b"), ("x-scope-orgid", "a")];
        assert_eq!(together(&different), Err(TenantError::Different));
    }

    #[test]
    fn names_are_those_of_the_file() {
        let tenants: Tenants = "[[tenant]]\nid = \"3:4\"\nnames = [\"shop\"]".parse().unwrap();
        let named = |pairs: &[(&'static str, &'static str)]| named(&headers(pairs), Some(&tenants));
        let shop = Ok(Some(TenantId::new(3, 4)));
        assert_eq!(named(&[]), Ok(None));
        assert_eq!(named(&[("x-scope-orgid", "shop")]), shop);
        assert_eq!(named(&[("x-tenant", "shop"), (ACCOUNT, "3"), (PROJECT, "4")]), shop);
        assert_eq!(named(&[("x-tenant", "")]), Ok(None));
        assert_eq!(
            named(&[("x-scope-orgid", "shop|bank")]),
            Err(TenantError::UnknownName("X-Scope-OrgID"))
        );
        assert_eq!(
            named(&[("x-tenant", "shop"), (ACCOUNT, "3")]),
            Err(TenantError::Different)
        );
        assert_eq!(named(&[(ACCOUNT, "1"), (ACCOUNT, "2")]), Err(TenantError::Different));
    }

    #[test]
    fn names_may_have_any_letters() {
        let file = "[[tenant]]\nid = \"1\"\nnames = [\"münchen\"]\n[[tenant]]\nid = \"2\"\nnames = [\"東京\"]";
        let tenants: Tenants = file.parse().unwrap();
        let of = |names: &[u8]| {
            HeaderMap::from_iter([(
                HeaderName::from_static("x-tenant"),
                HeaderValue::from_bytes(names).unwrap(),
            )])
        };
        let (one, other) = (TenantId::new(1, 0), TenantId::new(2, 0));
        assert_eq!(named(&of("münchen".as_bytes()), Some(&tenants)), Ok(Some(one)));
        assert_eq!(
            together(&of("münchen|東京".as_bytes()), &tenants),
            Ok(Some(vec![one, other]))
        );
        let latin = named(&of(b"m\xfcnchen"), Some(&tenants));
        assert_eq!(latin, Err(TenantError::UnknownName("x-tenant")));
    }

    #[test]
    fn without_a_file_names_mean_nothing() {
        assert_eq!(named(&headers(&[("x-scope-orgid", "shop")]), None), Ok(None));
    }
}
