//! The fields that a filter on a name prefix searches, such as `*:word` or `"span_attr:*":word`.

use common_plan::query::{AttrOwner, Column, FieldSet};

use super::names::column_name;
use super::{MESSAGE, NO_MESSAGE, STREAM, STREAM_ID, TIME};

/// The fields that are added to a span to make it a log line.
const LOG_FIELDS: [&str; 4] = [TIME, STREAM, STREAM_ID, MESSAGE];

/// True if a filter on the fields with `prefix` tests this value of a row.
///
/// `*` leaves out the fields that only make a span a log line. They repeat other fields amid fixed text, so `service`
/// or `-` would be found in every span.
pub fn is_searched(prefix: &str, name: &str, value: &str) -> bool {
    let is_log_field = || match name {
        MESSAGE => value == NO_MESSAGE,
        name => LOG_FIELDS.contains(&name),
    };
    !value.is_empty() && name.starts_with(prefix) && !(prefix.is_empty() && is_log_field())
}

/// True if a span can have a field whose name starts with `prefix`. Computed fields do not count.
pub fn is_span_field_prefix(prefix: &str) -> bool {
    stored_fields(prefix).is_none_or(|fields| fields != FieldSet::default())
}

/// Returns the stored fields whose names start with `prefix`. Returns `None` if the prefix also selects a field that
/// is not stored, or may select events or links by the first digits of their index.
pub fn stored_fields(prefix: &str) -> Option<FieldSet> {
    let selects_log_field = !prefix.is_empty() && LOG_FIELDS.iter().any(|name| name.starts_with(prefix));
    if selects_log_field || may_end_within_index(prefix) {
        return None;
    }
    let mut fields = FieldSet::all();
    fields.key_prefixes.clear();
    fields
        .columns
        .retain(|column| name_before_index(column).starts_with(prefix));
    for owner in AttrOwner::ALL {
        let owner_prefix = column_name(&owner.column(""));
        if owner_prefix.starts_with(prefix) {
            fields.key_prefixes.push((owner, "".into()));
        } else if let Some(key_prefix) = prefix.strip_prefix(&owner_prefix) {
            fields.key_prefixes.push((owner, key_prefix.into()));
            // The last colon may also be that before the index.
            if let (AttrOwner::Event | AttrOwner::Link, Some(key)) = (owner, key_prefix.strip_suffix(':')) {
                fields.columns.push(owner.column(key));
            }
        }
    }
    Some(fields)
}

fn may_end_within_index(prefix: &str) -> bool {
    let before_digits = prefix.trim_end_matches(|c: char| c.is_ascii_digit());
    let has_index = prefix.starts_with("event:") || prefix.starts_with("link:");
    has_index && before_digits.len() < prefix.len() && before_digits.ends_with(':')
}

/// Returns the part of its name that a column has in all events or links.
fn name_before_index(column: &Column) -> String {
    match column {
        Column::Event { .. } | Column::Link { .. } => column_name(column) + ":",
        _ => column_name(column),
    }
}

#[cfg(test)]
mod tests {
    use crate::exec::filters::RowFilter;
    use crate::fields::{StreamNameCache, span_rows};
    use crate::plan::split_filter;
    use crate::{ParseContext, parse_filter};
    use common_model::ids::TenantId;
    use common_model::span::{Span, SpanEvent, SpanLink};
    use common_model::value::{AttrValue, Attribute};
    use common_plan::query::eval;

    #[test]
    fn stores_search_the_fields_that_the_row_of_a_span_shows() {
        let attributes = |text: &str| {
            let nested = AttrValue::Map(vec![Attribute::new("b", format!("{text}_nested"))]);
            vec![Attribute::new("a", nested), Attribute::new("c", text)]
        };
        let span = Span {
            name: "checkout".into(),
            attributes: attributes("own"),
            events: vec![SpanEvent {
                name: "retry".into(),
                attributes: attributes("happened"),
                ..SpanEvent::default()
            }],
            links: vec![SpanLink {
                attributes: attributes("linked"),
                ..SpanLink::default()
            }],
            ..Span::default()
        };
        let rows = span_rows(
            std::slice::from_ref(&span),
            &mut StreamNameCache::new(TenantId::default()),
        );
        for (text, expected, is_pushed_down) in [
            ("*:checkout", true, true),
            ("*:linked_nested", true, true),
            ("*:(own retry)", true, true),
            (r#"*:"own retry""#, false, true),
            ("!*:own", false, true),
            (r#"*:"""#, false, true),
            ("*:name", false, true),
            ("*:*-*", false, true),
            ("name:=checkout span_attr*:own", true, true),
            ("span_attr*:happened", false, true),
            (r#""span_attr:a*":own_nested"#, true, true),
            (r#""span_attr:a*":own"#, false, true),
            (r#""event:event_name:*":retry"#, true, true),
            (r#""event:event_attr:c:*":happened"#, true, true),
            (r#""event:event_attr:c:0*":happened"#, true, false),
            (r#""event:event_attr:c:1*":happened"#, false, false),
            ("_stream*:name", true, false),
            ("span_attr*:eq_field(name)", false, false),
            ("na*:eq_field(name)", true, false),
        ] {
            let filter = parse_filter(text, &ParseContext::at(0)).expect(text);
            assert_eq!(
                parse_filter(&filter.to_string(), &ParseContext::at(0)).expect(text),
                filter
            );
            assert_eq!(RowFilter::new(&filter).unwrap().matches(&rows), [expected], "{text}");
            let split = split_filter(&filter);
            assert_eq!(split.residual.is_none(), is_pushed_down, "{text}");
            if is_pushed_down {
                assert_eq!(
                    eval::matches(&split.pushed.compile().unwrap(), &span),
                    expected,
                    "{text}"
                );
            }
        }
    }
}
