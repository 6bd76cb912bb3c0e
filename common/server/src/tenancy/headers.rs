//! Resolves the tenant from request headers: by number in `AccountID` and `ProjectID`, as in VictoriaTraces, or by name
//! in `X-Scope-OrgID` and `x-tenant`. gRPC metadata is treated the same way.

use super::TenantRegistry;
use axum::http::{HeaderMap, HeaderValue};
use common_model::ids::TenantId;
use std::borrow::Cow;
use std::collections::HashSet;

pub const ACCOUNT_HEADER: &str = "accountid";
pub const PROJECT_HEADER: &str = "projectid";
const ID_HEADERS: [&str; 2] = [ACCOUNT_HEADER, PROJECT_HEADER];
const NAME_HEADERS: [&str; 2] = ["x-scope-orgid", "x-tenant"];
/// The same headers in their conventional spelling, for error messages.
const NAME_HEADER_LABELS: [&str; 2] = ["X-Scope-OrgID", "x-tenant"];

/// All headers that select a tenant.
pub const TENANT_HEADERS: [&str; 4] = [ACCOUNT_HEADER, PROJECT_HEADER, NAME_HEADERS[0], NAME_HEADERS[1]];

/// Each tenant multiplies the plans of a query. The tenants file bounds the number of names.
const MAX_LISTED_IDS: usize = 100;

/// Maximum length of a name that no tenants file defines. Tempo allows 150 bytes.
const MAX_NAME_BYTES: usize = 256;

/// The reason why the tenant of a request cannot be determined.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TenantError {
    #[error("header {0} must be an unsigned 32-bit number")]
    NotANumber(&'static str),
    #[error("header {0} names an unknown tenant")]
    UnknownName(&'static str),
    #[error("a tenant name must be UTF-8, and have at most {MAX_NAME_BYTES} bytes")]
    InvalidName,
    #[error("the headers name different tenants")]
    Conflicting,
    #[error("a request may list at most {MAX_LISTED_IDS} tenants by id")]
    TooManyIds,
    #[error("the lists in the headers AccountID and ProjectID must have the same length")]
    UnequalLists,
}

/// A request extension: the request has a tenant name that neither selects its tenant nor is bound to it. Its response
/// must say so.
#[derive(Clone, Copy, Debug)]
pub struct IgnoredTenantName;

/// Returns the first value of `header` that lists tenants.
fn find_list<'h>(headers: &'h HeaderMap, header: &str) -> Option<Cow<'h, str>> {
    let mut values = headers.get_all(header).into_iter().map(HeaderValue::as_bytes);
    values.find(|value| value.contains(&b'|')).map(String::from_utf8_lossy)
}

/// Resolves a header such as `X-Scope-OrgID: a|b` or `AccountID: 1|2` to distinct tenants, in their order. The result is
/// empty if no header has a list.
///
/// A proxy may confine its clients by setting or removing tenant headers. So a list reaches only tenants that its header
/// can also select one at a time, and it never overrides another header.
///
/// # Errors
/// If an id is invalid, a name is unknown, there are too many ids, or another header selects a tenant.
pub(crate) fn parse_tenant_list(
    headers: &HeaderMap,
    tenants: Option<&TenantRegistry>,
) -> Result<Vec<TenantId>, TenantError> {
    let (mut list, own_headers) = if ID_HEADERS.iter().any(|header| find_list(headers, header).is_some()) {
        let present = ID_HEADERS.iter().filter(|header| headers.contains_key(**header));
        (parse_id_list(headers)?, present.count())
    } else {
        (parse_name_list(headers, tenants)?, 1)
    };
    let values = TENANT_HEADERS.iter().flat_map(|header| headers.get_all(*header));
    if !list.is_empty() && values.count() > own_headers {
        return Err(TenantError::Conflicting);
    }
    let mut seen = HashSet::new();
    list.retain(|tenant| seen.insert(*tenant));
    Ok(list)
}

/// Pairs accounts and projects by position. A single number applies to all tenants.
fn parse_id_list(headers: &HeaderMap) -> Result<Vec<TenantId>, TenantError> {
    let accounts = parse_numbers(headers, ACCOUNT_HEADER).ok_or(TenantError::NotANumber("AccountID"))?;
    let projects = parse_numbers(headers, PROJECT_HEADER).ok_or(TenantError::NotANumber("ProjectID"))?;
    let count = accounts.len().max(projects.len());
    if count > MAX_LISTED_IDS {
        return Err(TenantError::TooManyIds);
    }
    if accounts.len() > 1 && projects.len() > 1 && accounts.len() != projects.len() {
        return Err(TenantError::UnequalLists);
    }
    let pairs = accounts.iter().cycle().zip(projects.iter().cycle()).take(count);
    Ok(pairs
        .map(|(account, project)| TenantId::new(*account, *project))
        .collect())
}

fn parse_numbers(headers: &HeaderMap, header: &str) -> Option<Vec<u32>> {
    let Some(value) = headers.get(header).filter(|value| !value.is_empty()) else {
        return Some(vec![0]);
    };
    let entries = value.to_str().ok()?.split('|');
    entries.map(|entry| entry.trim().parse().ok()).collect()
}

fn parse_name_list(headers: &HeaderMap, tenants: Option<&TenantRegistry>) -> Result<Vec<TenantId>, TenantError> {
    let mut candidates = NAME_HEADERS.into_iter().zip(NAME_HEADER_LABELS);
    let Some((list, label)) = candidates.find_map(|(header, label)| Some((find_list(headers, header)?, label))) else {
        return Ok(Vec::new());
    };
    // Without a file, the list counts as one name.
    let Some(tenants) = tenants else {
        return Ok(Vec::new());
    };
    // A proxy that confines its client to the tenant `a|b` must not give it `a` and `b`.
    if tenants.by_name(list.trim()).is_some() {
        return Ok(Vec::new());
    }
    list.split('|')
        .map(|name| tenants.by_name(name.trim()).ok_or(TenantError::UnknownName(label)))
        .collect()
}

/// Returns the tenant in the numeric headers. A missing or empty number defaults to 0.
///
/// # Errors
/// If one of the headers is not a number.
pub fn tenant_from_headers(headers: &HeaderMap) -> Result<TenantId, TenantError> {
    Ok(parse_numeric_headers(headers)?.unwrap_or_default())
}

/// Returns the tenant that the headers select, by number or by a name in `tenants`; `None` if they select none. Without
/// `tenants`, names select nothing.
///
/// # Errors
/// If a number is invalid, a name is unknown, or the headers conflict.
pub fn resolve_tenant(headers: &HeaderMap, tenants: Option<&TenantRegistry>) -> Result<Option<TenantId>, TenantError> {
    for header in TENANT_HEADERS {
        let mut values = headers.get_all(header).iter();
        let first = values.next();
        if values.any(|other| Some(other) != first) {
            return Err(TenantError::Conflicting);
        }
    }
    let mut resolved = parse_numeric_headers(headers)?;
    let Some(tenants) = tenants else { return Ok(resolved) };
    for (header, label) in NAME_HEADERS.into_iter().zip(NAME_HEADER_LABELS) {
        let Some(value) = headers.get(header).filter(|value| !value.is_empty()) else {
            continue;
        };
        // `to_str` would reject non-ASCII names.
        let name = std::str::from_utf8(value.as_bytes()).map_err(|_| TenantError::UnknownName(label))?;
        let tenant = tenants.by_name(name.trim()).ok_or(TenantError::UnknownName(label))?;
        if resolved.is_some_and(|other| other != tenant) {
            return Err(TenantError::Conflicting);
        }
        resolved = Some(tenant);
    }
    Ok(resolved)
}

/// Returns the tenant name in the headers, without resolving it.
///
/// # Errors
/// If the name is invalid, or there are different ones.
pub(crate) fn tenant_name(headers: &HeaderMap) -> Result<Option<&str>, TenantError> {
    let values = NAME_HEADERS.iter().flat_map(|header| headers.get_all(*header));
    let mut names = values
        .map(|value| value.as_bytes().trim_ascii())
        .filter(|name| !name.is_empty());
    let Some(name) = names.next() else { return Ok(None) };
    if names.any(|other| other != name) {
        return Err(TenantError::Conflicting);
    }
    match std::str::from_utf8(name) {
        Ok(name) if name.len() <= MAX_NAME_BYTES => Ok(Some(name)),
        _ => Err(TenantError::InvalidName),
    }
}

fn parse_numeric_headers(headers: &HeaderMap) -> Result<Option<TenantId>, TenantError> {
    let part = |header: &str, label| match headers.get(header).map(|value| value.to_str().map(str::trim)) {
        None | Some(Ok("")) => Ok(None),
        Some(Ok(text)) => text.parse().map(Some).map_err(|_| TenantError::NotANumber(label)),
        Some(Err(_)) => Err(TenantError::NotANumber(label)),
    };
    Ok(
        match (part(ACCOUNT_HEADER, "AccountID")?, part(PROJECT_HEADER, "ProjectID")?) {
            (None, None) => None,
            (account, project) => Some(TenantId::new(account.unwrap_or(0), project.unwrap_or(0))),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;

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
            (&[(ACCOUNT_HEADER, "7"), (PROJECT_HEADER, " 9 ")], TenantId::new(7, 9)),
            (
                &[(PROJECT_HEADER, "4294967295"), (ACCOUNT_HEADER, "")],
                TenantId::new(0, u32::MAX),
            ),
        ] {
            assert_eq!(tenant_from_headers(&headers(pairs)), Ok(tenant), "{pairs:?}");
        }
        for bad in ["-1", "4294967296", "a", "1:2"] {
            assert_eq!(
                tenant_from_headers(&headers(&[(ACCOUNT_HEADER, bad)])),
                Err(TenantError::NotANumber("AccountID"))
            );
        }
        let error = tenant_from_headers(&headers(&[(PROJECT_HEADER, "-1")])).unwrap_err();
        assert_eq!(error.to_string(), "header ProjectID must be an unsigned 32-bit number");
    }

    #[test]
    fn several_tenants_are_named_in_one_header() {
        let file = "[[tenant]]\nid = \"1:0\"\nnames = [\"a\", \"z\"]\n[[tenant]]\nid = \"2:0\"\nnames = [\"b\"]";
        let tenants: TenantRegistry = file.parse().unwrap();
        let parse = |pairs: &[(&'static str, &'static str)]| parse_tenant_list(&headers(pairs), Some(&tenants));
        let both = vec![TenantId::new(1, 0), TenantId::new(2, 0)];
        assert_eq!(parse(&[("x-scope-orgid", "a|b|z")]), Ok(both));
        assert_eq!(parse(&[("x-scope-orgid", "a")]), Ok(Vec::new()));
        let unknown = Err(TenantError::UnknownName("x-tenant"));
        assert_eq!(parse(&[("x-tenant", "a|c")]), unknown);
        assert_eq!(parse(&[("x-tenant", "a|")]), unknown);
        let different = [("x-tenant", "a|b"), ("x-scope-orgid", "a")];
        assert_eq!(parse(&different), Err(TenantError::Conflicting));
    }

    #[test]
    fn names_are_resolved_from_the_file() {
        let tenants: TenantRegistry = "[[tenant]]\nid = \"3:4\"\nnames = [\"shop\"]".parse().unwrap();
        let resolve = |pairs: &[(&'static str, &'static str)]| resolve_tenant(&headers(pairs), Some(&tenants));
        let shop = Ok(Some(TenantId::new(3, 4)));
        assert_eq!(resolve(&[]), Ok(None));
        assert_eq!(resolve(&[("x-scope-orgid", "shop")]), shop);
        assert_eq!(
            resolve(&[("x-tenant", "shop"), (ACCOUNT_HEADER, "3"), (PROJECT_HEADER, "4")]),
            shop
        );
        assert_eq!(resolve(&[("x-tenant", "")]), Ok(None));
        assert_eq!(
            resolve(&[("x-scope-orgid", "shop|bank")]),
            Err(TenantError::UnknownName("X-Scope-OrgID"))
        );
        assert_eq!(
            resolve(&[("x-tenant", "shop"), (ACCOUNT_HEADER, "3")]),
            Err(TenantError::Conflicting)
        );
        assert_eq!(
            resolve(&[(ACCOUNT_HEADER, "1"), (ACCOUNT_HEADER, "2")]),
            Err(TenantError::Conflicting)
        );
    }

    #[test]
    fn names_may_contain_non_ascii_characters() {
        let file = "[[tenant]]\nid = \"1\"\nnames = [\"münchen\"]\n[[tenant]]\nid = \"2\"\nnames = [\"東京\"]";
        let tenants: TenantRegistry = file.parse().unwrap();
        let tenant_header = |names: &[u8]| {
            HeaderMap::from_iter([(
                HeaderName::from_static("x-tenant"),
                HeaderValue::from_bytes(names).unwrap(),
            )])
        };
        let one = TenantId::new(1, 0);
        let other = TenantId::new(2, 0);
        assert_eq!(
            resolve_tenant(&tenant_header("münchen".as_bytes()), Some(&tenants)),
            Ok(Some(one))
        );
        assert_eq!(
            parse_tenant_list(&tenant_header("münchen|東京".as_bytes()), Some(&tenants)),
            Ok(vec![one, other])
        );
        let latin = resolve_tenant(&tenant_header(b"m\xfcnchen"), Some(&tenants));
        assert_eq!(latin, Err(TenantError::UnknownName("x-tenant")));
    }

    #[test]
    fn each_header_lists_only_its_own_part_of_an_id() {
        let tenants: TenantRegistry = "[[tenant]]\nid = \"1:0\"\nnames = [\"a\"]".parse().unwrap();
        let as_names = headers(&[("x-scope-orgid", "1:0|2:0")]);
        assert_eq!(parse_tenant_list(&as_names, None), Ok(Vec::new()));
        let unknown = TenantError::UnknownName("X-Scope-OrgID");
        assert_eq!(parse_tenant_list(&as_names, Some(&tenants)), Err(unknown));

        let parse = |pairs: &[(&'static str, &'static str)]| parse_tenant_list(&headers(pairs), Some(&tenants));
        for (accounts, projects, expected) in [
            ("1|2|1", "", Ok([(1, 0), (2, 0)])),
            ("1|2", "0|3", Ok([(1, 0), (2, 3)])),
            ("5", "0|3", Ok([(5, 0), (5, 3)])),
            ("1|2|3", "0|3", Err(TenantError::UnequalLists)),
            ("1:7|2:7", "", Err(TenantError::NotANumber("AccountID"))),
            ("1", "1|", Err(TenantError::NotANumber("ProjectID"))),
        ] {
            let expected = expected.map(|ids| Vec::from(ids.map(|(account, project)| TenantId::new(account, project))));
            assert_eq!(
                parse(&[(ACCOUNT_HEADER, accounts), (PROJECT_HEADER, projects)]),
                expected
            );
        }
        for other in [(ACCOUNT_HEADER, "1"), ("x-tenant", "a")] {
            assert_eq!(parse(&[(ACCOUNT_HEADER, "1|2"), other]), Err(TenantError::Conflicting));
        }
    }

    #[test]
    fn a_list_has_a_limited_number_of_ids() {
        let list = HeaderValue::try_from(["1"; MAX_LISTED_IDS + 1].join("|")).unwrap();
        let headers = HeaderMap::from_iter([(HeaderName::from_static(ACCOUNT_HEADER), list)]);
        assert_eq!(parse_tenant_list(&headers, None), Err(TenantError::TooManyIds));
    }

    #[test]
    fn without_a_file_a_request_has_one_name_that_selects_nothing() {
        let shop = headers(&[("x-scope-orgid", "shop"), ("x-tenant", " shop"), ("x-tenant", "")]);
        assert_eq!(tenant_name(&shop), Ok(Some("shop")));
        assert_eq!(resolve_tenant(&headers(&[("x-scope-orgid", "shop")]), None), Ok(None));
        let different = headers(&[("x-scope-orgid", "shop"), ("x-tenant", "payroll")]);
        assert_eq!(tenant_name(&different), Err(TenantError::Conflicting));
        for invalid in [&b"m\xfcnchen"[..], &[b'a'; MAX_NAME_BYTES + 1]] {
            let value = HeaderValue::from_bytes(invalid).unwrap();
            let headers = HeaderMap::from_iter([(HeaderName::from_static("x-tenant"), value)]);
            assert_eq!(tenant_name(&headers), Err(TenantError::InvalidName));
        }
    }
}
