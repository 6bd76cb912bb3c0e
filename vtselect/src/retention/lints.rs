//! Lints for retention rules: warns about likely mistakes that would lose traces. Pure.

use super::literals::{self, RuleLiterals};
use common_base::similar_names::closest_match;
use common_cluster::{RetentionRule, RetentionRules, RuleTenants};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::query::{AttrLevel, Column, QueryShape, SpanFilter};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of tenants, rules or strings listed in one warning.
const MAX_LISTED_ITEMS: usize = 5;

/// The keys of stored attributes, with their levels.
pub(super) type StoredAttributeKeys = BTreeSet<(AttrLevel, Arc<str>)>;

fn join_truncated(items: &[String]) -> String {
    let more = if items.len() > MAX_LISTED_ITEMS {
        " and others"
    } else {
        ""
    };
    format!("{}{more}", items.get(..MAX_LISTED_ITEMS).unwrap_or(items).join(", "))
}

/// Returns the warnings that do not require reading spans. `tenants` are the tenants that have spans.
pub(super) fn check_rules(rules: &RetentionRules, tenants: &BTreeSet<TenantId>) -> Vec<String> {
    let mut warnings = Vec::new();
    if rules.one_in == 0 {
        warnings.push(
            "one_in = 0 does not disable downsampling: it deletes every trace that matches no rule, and counts and rates of downsampled \
             partitions then cover only the retained traces"
                .to_owned(),
        );
    }
    let has_no_rule = |tenant: &&TenantId| !rules.keep.iter().any(|rule| rule.applies_to(**tenant));
    let uncovered: Vec<String> = tenants.iter().filter(has_no_rule).map(TenantId::to_string).collect();
    if rules.keep.is_empty() {
        warnings.push("there are no rules: errors and slow traces are downsampled like all other traces".to_owned());
    } else if !uncovered.is_empty() {
        warnings.push(format!(
            "no rule applies to tenant {}, so all of its traces are downsampled. A rule with traceql = \"{{}}\" keeps all traces of a \
             tenant",
            join_truncated(&uncovered)
        ));
    }
    warnings.extend(
        rules
            .keep
            .iter()
            .filter_map(|rule| check_unknown_tenants(rule, tenants)),
    );
    warnings.extend(rules.keep.iter().filter_map(check_unsatisfiable_condition));
    warnings
}

fn check_unsatisfiable_condition(rule: &RetentionRule) -> Option<String> {
    let plan = rule.search().ok()?;
    let QueryShape::Summaries(query) = plan.shape else {
        return None;
    };
    let name = &rule.name;
    (literals::positive_conditions(&(plan.filter, query.stages)).contains(&&SpanFilter::None)).then(|| {
        format!(
            "part of rule {name:?} can never match a span (for example, span.status = error instead of status = error)"
        )
    })
}

fn check_unknown_tenants(rule: &RetentionRule, stored: &BTreeSet<TenantId>) -> Option<String> {
    let has_spans = |pattern: &RuleTenants| {
        let mut account_tenants = stored.iter().filter(|tenant| tenant.account() == pattern.account);
        account_tenants.any(|tenant| pattern.project.is_none_or(|project| project == tenant.project()))
    };
    let text = |pattern: &RuleTenants| match pattern.project {
        Some(project) => format!("{}:{project}", pattern.account),
        None => format!("{}:*", pattern.account),
    };
    let unknown: Vec<String> = rule
        .tenants
        .iter()
        .filter(|pattern| !has_spans(pattern))
        .map(text)
        .collect();
    let name = &rule.name;
    (!unknown.is_empty()).then(|| {
        format!(
            "rule {name:?} applies to tenant {}, which has no spans",
            join_truncated(&unknown)
        )
    })
}

/// Warns about current rules that are missing from the new ones, since a user may assume that a file adds to the
/// current rules.
pub(super) fn check_dropped_rules(rules: &RetentionRules, current: Option<&RetentionRules>) -> Option<String> {
    let is_kept = |old: &RetentionRule| {
        let mut new = rules.keep.iter();
        new.any(|new| new.name == old.name || (&new.plan, &new.tenants) == (&old.plan, &old.tenants))
    };
    let dropped = current?.keep.iter().filter(|old| !is_kept(old));
    let dropped: Vec<String> = dropped.map(|rule| format!("{:?}", rule.name)).collect();
    (!dropped.is_empty()).then(|| {
        format!(
            "the file replaces all current rules, and does not contain {}. `vtctl downsampling rules` prints the current rules",
            join_truncated(&dropped)
        )
    })
}

/// Warns about the string literals of a rule that no span of `day` matches.
pub(super) fn check_unmatched_literals(rule: &RetentionRule, unmatched: &RuleLiterals, day: Date) -> Option<String> {
    let name = &rule.name;
    let literals = unmatched.keys().map(|text| format!("{text:?}"));
    let literals = join_truncated(&literals.collect::<Vec<_>>());
    (!unmatched.is_empty())
        .then(|| format!("rule {name:?} looks for {literals}, but no span of {day} has such a value in that field"))
}

/// Warns about each attribute that a rule reads and no span has. An attribute without a level counts as present if any
/// level has it.
pub(super) fn check_unknown_attributes(rule: &RetentionRule, stored: &StoredAttributeKeys) -> Vec<String> {
    let mut referenced: BTreeMap<Arc<str>, BTreeSet<AttrLevel>> = BTreeMap::new();
    if let Ok(mut plan) = rule.search() {
        plan.for_each_column_mut(&mut |column| {
            if let Column::Attr { level, key } = column {
                referenced.entry(key.clone()).or_default().insert(*level);
            }
        });
    }
    // A dotted key may refer to an entry of a map attribute.
    let is_within = |key: &str, known: &str| {
        key.strip_prefix(known)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    referenced.retain(|key, levels| {
        !stored
            .iter()
            .any(|(level, known)| levels.contains(level) && is_within(key, known))
    });
    let warning = |key: &Arc<str>| {
        let suggestion = most_similar_key(key, stored)
            .map(|(level, key)| format!("; a similar attribute {key:?} exists on {}", level_plural(*level)));
        let name = &rule.name;
        let suggestion = suggestion.unwrap_or_default();
        format!("rule {name:?} uses the attribute {key:?}, which no stored span has in that scope{suggestion}")
    };
    referenced.keys().map(warning).collect()
}

fn most_similar_key<'k>(key: &str, stored: &'k StoredAttributeKeys) -> Option<&'k (AttrLevel, Arc<str>)> {
    let similar = closest_match(key, stored.iter().map(|(_, known)| known))?;
    stored.iter().find(|(_, known)| known == similar)
}

fn level_plural(level: AttrLevel) -> &'static str {
    match level {
        AttrLevel::Resource => "resources",
        AttrLevel::Scope => "scopes",
        AttrLevel::Span => "spans",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retention::rules_file::parse;
    use vtselect_genai::{ModelPrices, UsageKeys};

    fn rules(search: &str, extra_fields: &str) -> RetentionRules {
        let text = format!(
            "keep = [{{ name = 'a', traceql = '{search}'{extra_fields} }}]\nrest = {{ full = '2d', one_in = 5 }}"
        );
        parse(&text, &ModelPrices::default(), &UsageKeys::default()).unwrap()
    }

    #[test]
    fn unknown_attributes_are_reported_with_a_suggestion() {
        let stored = [
            (AttrLevel::Span, "user.tier"),
            (AttrLevel::Resource, "team"),
            (AttrLevel::Span, "order"),
        ];
        let stored: StoredAttributeKeys = stored.into_iter().map(|(level, key)| (level, key.into())).collect();
        let warnings = |search| check_unknown_attributes(&rules(search, "").keep[0], &stored).join("\n");
        assert_eq!(
            warnings("{ span.user.tier = 1 && .team = 1 } >> { span.order.sum > 5 }"),
            ""
        );
        assert_eq!(warnings("{ genai:model = `large` }"), "");
        assert!(warnings("{ status = error || span.user.teir = 1 }").ends_with("\"user.tier\" exists on spans"));
        assert!(warnings("{ span.team = 1 }").ends_with("\"team\" exists on resources"));
        assert!(warnings("{} >> { .colour = 1 }").ends_with("\"colour\", which no stored span has in that scope"));
    }

    #[test]
    fn a_tenant_without_a_rule_is_reported() {
        let tenants = [TenantId::new(1, 0), TenantId::new(2, 0)].into();
        assert!(check_rules(&rules("{}", ""), &tenants).is_empty());
        assert!(
            check_rules(&rules("{}", ", tenants = ['1']"), &tenants)[0].starts_with("no rule applies to tenant 2:0,")
        );
        assert_eq!(
            check_rules(&rules("{}", ", tenants = ['1', '2:*', '2:1', '3:*']"), &tenants),
            ["rule \"a\" applies to tenant 2:1, 3:*, which has no spans"]
        );
    }

    #[test]
    fn an_unsatisfiable_condition_is_reported() {
        let warning_count = |search| check_rules(&rules(search, ""), &BTreeSet::new()).len();
        assert_eq!(warning_count("{ duration > 1s || span.status = error }"), 1);
        assert_eq!(warning_count("{ duration > 1s } || { .kind = server }"), 1);
        assert_eq!(warning_count("{ .a = 1 || genai:cost > 1 || genai:model = `b` }"), 0);
    }

    #[test]
    fn a_dropped_rule_is_reported() {
        let current = rules("{ status = error }", "");
        let mut new = rules("{ status = error }", "");
        new.keep[0].name = "renamed".to_owned();
        assert_eq!(check_dropped_rules(&new, Some(&current)), None);
        assert_eq!(
            check_dropped_rules(&rules("{ duration > 1s }", ""), Some(&current)),
            None
        );
        new.keep.clear();
        assert!(
            check_dropped_rules(&new, Some(&current))
                .unwrap()
                .contains("does not contain \"a\"")
        );
    }
}
