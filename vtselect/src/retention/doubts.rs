//! What in rules may be a mistake that costs traces. Pure.

use super::texts::{self, Texts};
use common::cluster::{KeepRule, KeepRules, RuleTenants};
use common::date::Date;
use common::ids::TenantId;
use common::query::{AttrLevel, Column, Filter, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// So many tenants, rules or texts are named in one sentence.
const NAMED: usize = 5;
/// Comparing two keys takes the product of their lengths.
const LONGEST_KEY: usize = 200;
const SIMILAR: f64 = 0.7;

/// The keys of stored attributes, with their levels.
pub(super) type Keys = BTreeSet<(AttrLevel, Arc<str>)>;

fn some_of(all: &[String]) -> String {
    let more = if all.len() > NAMED { " and others" } else { "" };
    format!("{}{more}", all.get(..NAMED).unwrap_or(all).join(", "))
}

/// What can be said without a look at spans. `tenants` are those that have some.
pub(super) fn of_rules(rules: &KeepRules, tenants: &BTreeSet<TenantId>) -> Vec<String> {
    let mut doubts = Vec::new();
    if rules.one_in == 0 {
        doubts.push(
            "one_in = 0 does not disable downsampling: it deletes every trace that matches no rule, and counts and rates of downsampled \
             partitions then cover only the retained traces"
                .to_owned(),
        );
    }
    let has_none = |tenant: &&TenantId| !rules.keep.iter().any(|rule| rule.is_for(**tenant));
    let bare: Vec<String> = tenants.iter().filter(has_none).map(TenantId::to_string).collect();
    if rules.keep.is_empty() {
        doubts.push("there are no rules: errors and slow traces are downsampled like all other traces".to_owned());
    } else if !bare.is_empty() {
        doubts.push(format!(
            "no rule applies to tenant {}, so all of its traces are downsampled. A rule with traceql = \"{{}}\" keeps all traces of a \
             tenant",
            some_of(&bare)
        ));
    }
    doubts.extend(rules.keep.iter().filter_map(|rule| of_tenants(rule, tenants)));
    doubts.extend(rules.keep.iter().filter_map(of_impossible_part));
    doubts
}

fn of_impossible_part(rule: &KeepRule) -> Option<String> {
    let plan = rule.search().ok()?;
    let Shape::Summaries(query) = plan.shape else {
        return None;
    };
    let name = &rule.name;
    (texts::conditions(&(plan.filter, query.stages)).contains(&&Filter::None)).then(|| {
        format!(
            "part of rule {name:?} can never match a span (for example, span.status = error instead of status = error)"
        )
    })
}

fn of_tenants(rule: &KeepRule, stored: &BTreeSet<TenantId>) -> Option<String> {
    let has_spans = |of: &RuleTenants| {
        let mut of_account = stored.iter().filter(|tenant| tenant.account() == of.account);
        of_account.any(|tenant| of.project.is_none_or(|project| project == tenant.project()))
    };
    let text = |of: &RuleTenants| match of.project {
        Some(project) => format!("{}:{project}", of.account),
        None => format!("{}:*", of.account),
    };
    let unknown: Vec<String> = rule.tenants.iter().filter(|of| !has_spans(of)).map(text).collect();
    let name = &rule.name;
    (!unknown.is_empty()).then(|| {
        format!(
            "rule {name:?} applies to tenant {}, which has no spans",
            some_of(&unknown)
        )
    })
}

/// Somebody may think that a file adds to the rules that hold.
pub(super) fn of_dropped(rules: &KeepRules, held: Option<&KeepRules>) -> Option<String> {
    let is_kept = |old: &KeepRule| {
        let mut new = rules.keep.iter();
        new.any(|new| new.name == old.name || (&new.plan, &new.tenants) == (&old.plan, &old.tenants))
    };
    let dropped = held?.keep.iter().filter(|old| !is_kept(old));
    let dropped: Vec<String> = dropped.map(|rule| format!("{:?}", rule.name)).collect();
    (!dropped.is_empty()).then(|| {
        format!(
            "the file replaces all current rules, and does not contain {}. `vtctl downsampling rules` prints the current rules",
            some_of(&dropped)
        )
    })
}

/// Of the texts that a rule asks for in vain.
pub(super) fn of_texts(rule: &KeepRule, unmet: &Texts, day: Date) -> Option<String> {
    let (name, texts) = (&rule.name, unmet.keys().map(|text| format!("{text:?}")));
    let texts = some_of(&texts.collect::<Vec<_>>());
    (!unmet.is_empty())
        .then(|| format!("rule {name:?} looks for {texts}, but no span of {day} has such a value in that field"))
}

/// Of each attribute that a rule reads and no span has. One without a level is there if any level has it.
pub(super) fn of_attributes(rule: &KeepRule, stored: &Keys) -> Vec<String> {
    let mut read: BTreeMap<Arc<str>, BTreeSet<AttrLevel>> = BTreeMap::new();
    if let Ok(mut plan) = rule.search() {
        plan.each_column_mut(&mut |column| {
            if let Column::Attr { level, key } = column {
                read.entry(key.clone()).or_default().insert(*level);
            }
        });
    }
    // A key with dots may lie inside of a map.
    let is_within = |key: &str, known: &str| {
        key.strip_prefix(known)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    read.retain(|key, levels| {
        !stored
            .iter()
            .any(|(level, known)| levels.contains(level) && is_within(key, known))
    });
    let doubt = |key: &Arc<str>| {
        let meant = nearest(key, stored)
            .map(|(level, key)| format!("; a similar attribute {key:?} exists on {}", holders(*level)));
        let (name, meant) = (&rule.name, meant.unwrap_or_default());
        format!("rule {name:?} uses the attribute {key:?}, which no stored span has in that scope{meant}")
    };
    read.keys().map(doubt).collect()
}

fn nearest<'k>(key: &str, stored: &'k Keys) -> Option<&'k (AttrLevel, Arc<str>)> {
    let short = stored
        .iter()
        .filter(|(_, known)| known.len().max(key.len()) <= LONGEST_KEY);
    let rated = short.map(|known| (strsim::normalized_damerau_levenshtein(key, &known.1), known));
    let (similarity, known) = rated.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (similarity >= SIMILAR).then_some(known)
}

fn holders(level: AttrLevel) -> &'static str {
    match level {
        AttrLevel::Resource => "resources",
        AttrLevel::Scope => "scopes",
        AttrLevel::Span => "spans",
    }
}

#[cfg(test)]
mod tests {
    use super::super::file::read;
    use super::*;
    use crate::genai::Prices;

    fn rules(search: &str, more: &str) -> KeepRules {
        let text =
            format!("keep = [{{ name = 'a', traceql = '{search}'{more} }}]\nrest = {{ full = '2d', one_in = 5 }}");
        read(&text, &Prices::default()).unwrap()
    }

    #[test]
    fn attributes_that_no_span_has_are_named_with_what_may_be_meant() {
        let stored = [
            (AttrLevel::Span, "user.tier"),
            (AttrLevel::Resource, "team"),
            (AttrLevel::Span, "order"),
        ];
        let stored: Keys = stored.into_iter().map(|(level, key)| (level, key.into())).collect();
        let doubts = |search| of_attributes(&rules(search, "").keep[0], &stored).join("\n");
        assert_eq!(
            doubts("{ span.user.tier = 1 && .team = 1 } >> { span.order.sum > 5 }"),
            ""
        );
        assert!(doubts("{ status = error || span.user.teir = 1 }").ends_with("\"user.tier\" exists on spans"));
        assert!(doubts("{ span.team = 1 }").ends_with("\"team\" exists on resources"));
        assert!(doubts("{} >> { .colour = 1 }").ends_with("\"colour\", which no stored span has in that scope"));
    }

    #[test]
    fn a_tenant_without_a_rule_is_named() {
        let tenants = [TenantId::new(1, 0), TenantId::new(2, 0)].into();
        assert!(of_rules(&rules("{}", ""), &tenants).is_empty());
        assert!(of_rules(&rules("{}", ", tenants = ['1']"), &tenants)[0].starts_with("no rule applies to tenant 2:0,"));
        assert_eq!(
            of_rules(&rules("{}", ", tenants = ['1', '2:*', '2:1', '3:*']"), &tenants),
            ["rule \"a\" applies to tenant 2:1, 3:*, which has no spans"]
        );
    }

    #[test]
    fn a_part_that_can_meet_no_span_is_named() {
        let doubts = |search| of_rules(&rules(search, ""), &BTreeSet::new()).len();
        assert_eq!(doubts("{ duration > 1s || span.status = error }"), 1);
        assert_eq!(doubts("{ duration > 1s } || { .kind = server }"), 1);
        assert_eq!(doubts("{ .a = 1 || genai:cost > 1 || genai:model = `b` }"), 0);
    }

    #[test]
    fn a_rule_that_the_file_drops_is_named() {
        let (held, mut new) = (rules("{ status = error }", ""), rules("{ status = error }", ""));
        new.keep[0].name = "renamed".to_owned();
        assert_eq!(of_dropped(&new, Some(&held)), None);
        assert_eq!(of_dropped(&rules("{ duration > 1s }", ""), Some(&held)), None);
        new.keep.clear();
        assert!(
            of_dropped(&new, Some(&held))
                .unwrap()
                .contains("does not contain \"a\"")
        );
    }
}
