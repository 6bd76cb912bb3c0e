//! Names in pipes that no span has, such as `service` in `stats by (service)`: they would make one group of all rows, or no
//! number.

use super::super::ast::pipes::MathExpr;
use super::super::ast::{FieldPattern, Pipe};
use super::super::exec::stats::function;
use super::super::fields::{Field, meant, no_genai_field};
use super::super::quote::Quoted;
use super::cursor::{Cursor, Mark};

/// What is known of the fields that the rows in front of a pipe have.
pub(super) struct RowFields {
    /// They are those of spans, and `made`.
    are_known: bool,
    /// What pipes have added.
    made: Vec<String>,
}

impl RowFields {
    /// The fields of spans.
    pub(super) fn of_spans() -> Self {
        Self {
            are_known: true,
            made: Vec::new(),
        }
    }

    /// Checks the names that a pipe reads, which begins at `mark`, and notes the fields that it makes for the pipes behind it.
    pub(super) fn check(&mut self, c: &mut Cursor<'_>, mark: Mark, pipe: &Pipe) {
        if !self.are_known {
            return;
        }
        let made = made_by(pipe);
        self.made.extend(made.iter().flatten().cloned());
        for name in read_by(pipe) {
            if let Some(reason) = no_field(&name).filter(|_| !self.made.contains(&name)) {
                c.typo(c.first_of(mark, &name), reason);
            }
        }
        self.are_known = made.is_some();
    }
}

/// Why a name is none of a field of spans; `None` where it may be one.
fn no_field(name: &str) -> Option<String> {
    if let Some(reason) = no_genai_field(name) {
        return Some(reason);
    }
    let reason = format!("expected a span field, found '{name}'");
    match meant(name) {
        Some(field) => Some(format!("{reason}; write {}", Quoted(&field))),
        // Names with a colon begin with what has them, such as `span_attr`.
        None => (name.contains(':') && Field::of(name) == Field::Absent).then_some(reason),
    }
}

/// The fields that a pipe adds to rows; `None` where other fields go, too.
fn made_by(pipe: &Pipe) -> Option<Vec<String>> {
    Some(match pipe {
        Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Fields(_) | Pipe::Delete(_) | Pipe::Sample(_) => {
            Vec::new()
        }
        Pipe::Sort(sort) => sort.rank.iter().cloned().collect(),
        Pipe::First(rows) | Pipe::Last(rows) => rows.rank.iter().cloned().collect(),
        Pipe::Math(math) => math.entries.iter().map(|entry| entry.result.clone()).collect(),
        Pipe::Copy(mapping) | Pipe::Rename(mapping) => {
            let to = mapping.pairs.iter().map(|(_, to)| to);
            to.map(single).collect::<Option<Vec<String>>>()?
        }
        Pipe::Format(format) => vec![format.result.clone()],
        Pipe::Hash(call) | Pipe::JsonArrayLen(call) | Pipe::Len(call) => vec![call.result.clone()],
        _ => return None,
    })
}

/// The fields that a pipe reads by their names.
fn read_by(pipe: &Pipe) -> Vec<String> {
    match pipe {
        Pipe::Stats(stats) => {
            let of_calls = stats.calls.iter().flat_map(|call| function(&call.func).fields());
            let by = stats.by.iter().map(|by| by.field.clone());
            by.chain(of_calls.filter_map(|field| single(&field))).collect()
        }
        Pipe::Sort(sort) => {
            let by = sort.by.iter().map(|field| &field.name);
            by.chain(&sort.partition_by).cloned().collect()
        }
        Pipe::First(rows) | Pipe::Last(rows) => {
            let by = rows.by.iter().map(|field| &field.name);
            by.chain(&rows.partition_by).cloned().collect()
        }
        Pipe::Fields(fields) => fields.fields.iter().filter_map(single).collect(),
        Pipe::Copy(mapping) | Pipe::Rename(mapping) => {
            mapping.pairs.iter().filter_map(|(from, _)| single(from)).collect()
        }
        Pipe::Math(math) => {
            let mut names = Vec::new();
            math.entries.iter().for_each(|entry| operands(&entry.expr, &mut names));
            names
        }
        Pipe::CollapseNums(collapse) => vec![collapse.field.clone()],
        Pipe::Decolorize(decolorize) => vec![decolorize.field.clone()],
        Pipe::Extract(extract) => vec![extract.from.clone()],
        Pipe::ExtractRegexp(extract) => vec![extract.from.clone()],
        Pipe::FieldValues(values) => vec![values.field.clone()],
        Pipe::Format(format) => format.steps.iter().map(|step| step.field.clone()).collect(),
        Pipe::Hash(call) | Pipe::JsonArrayLen(call) | Pipe::Len(call) => vec![call.field.clone()],
        Pipe::Join(join) => join.by.clone(),
        Pipe::PackJson(pack) | Pipe::PackLogfmt(pack) => pack.fields.iter().filter_map(single).collect(),
        Pipe::Replace(replace) => vec![replace.field.clone()],
        Pipe::ReplaceRegexp(replace) => vec![replace.field.clone()],
        Pipe::RunningStats(stats) | Pipe::TotalStats(stats) => stats.by.clone(),
        Pipe::Split(split) => vec![split.from.clone()],
        Pipe::Top(top) => top.by.clone(),
        Pipe::Uniq(uniq) => uniq.by.clone(),
        Pipe::UnpackJson(unpack) | Pipe::UnpackLogfmt(unpack) => vec![unpack.from.clone()],
        Pipe::UnpackSyslog(unpack) => vec![unpack.from.clone()],
        Pipe::UnpackWords(unpack) => vec![unpack.from.clone()],
        Pipe::Unroll(unroll) => unroll.by.clone(),
        _ => Vec::new(),
    }
}

fn single(field: &FieldPattern) -> Option<String> {
    field.prefix().is_none().then(|| field.as_str().to_owned())
}

fn operands(expression: &MathExpr, names: &mut Vec<String>) {
    match expression {
        MathExpr::Number(..) => {}
        MathExpr::Field(name) => names.push(name.clone()),
        MathExpr::Negate(inner) => operands(inner, names),
        MathExpr::Binary(_, left, right) => {
            operands(left, names);
            operands(right, names);
        }
        MathExpr::Call(_, arguments) => arguments.iter().for_each(|argument| operands(argument, names)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::{ParseContext, parse_typed_query};

    fn refused(query: &str) -> Option<String> {
        let error = parse_typed_query(query, &ParseContext::at(0)).err();
        error.map(|error| error.to_string())
    }

    #[test]
    fn names_that_no_span_has_are_refused_with_the_right_ones() {
        for (pipes, spelling) in [
            ("stats by (service) count()", "\"resource_attr:service.name\""),
            ("by (http.route) count()", "\"span_attr:http.route\""),
            ("stats by (name) avg(duration_ms)", "write duration"),
            ("stats quantile(0.9, latency.ms)", "\"span_attr:latency.ms\""),
            ("top 5 (service.name)", "\"resource_attr:service.name\""),
            ("uniq by (traceID)", "write trace_id"),
            ("sort by (name, http.route desc)", "\"span_attr:http.route\""),
            ("first 3 by (status) partition by (name)", "write status_code"),
            ("field_values status", "write status_code"),
            ("fields trace_id, service", "\"resource_attr:service.name\""),
            ("math duration_ms / 1000 as s", "write duration"),
            ("format \"<http.route> took <duration_ms>\"", "\"span_attr:http.route\""),
            ("format \"<upper:name>\"", "found 'upper:name'"),
            ("extract \"/<a>/\" from http.route", "\"span_attr:http.route\""),
            (
                "extract_regexp \"(?P<a>x)\" from service",
                "\"resource_attr:service.name\"",
            ),
            ("unpack_json from http.request.body", "\"span_attr:http.request.body\""),
            ("unpack_logfmt from status", "write status_code"),
            ("replace (\"a\", \"b\") at http.route", "\"span_attr:http.route\""),
            ("collapse_nums at http.route", "\"span_attr:http.route\""),
            ("split \"/\" from http.route as parts", "\"span_attr:http.route\""),
            (
                "pack_json fields (service, name) as text",
                "\"resource_attr:service.name\"",
            ),
            ("stats count(name:checkout)", "found 'name:checkout'"),
            (
                "math duration / 1e6 as ms | stats by (service) avg(ms)",
                "\"resource_attr:service.name\"",
            ),
        ] {
            let reason = refused(&format!("* | {pipes}")).unwrap_or_else(|| panic!("{pipes} is accepted"));
            assert!(reason.contains(spelling), "{pipes}: {reason}");
        }
        let inner = refused("trace_id:in(* | fields traceID)");
        assert!(inner.is_some_and(|reason| reason.contains("write trace_id")));
    }

    #[test]
    fn names_that_pipes_make_are_accepted() {
        for pipes in [
            "math duration / 1e6 as duration_ms | stats avg(duration_ms)",
            "rename \"resource_attr:service.name\" as service | stats by (service) count()",
            "stats by (name) count() status | sort by (status)",
            "unpack_json from name | stats by (http.route) count()",
            "copy \"span_attr:*\" as * | stats by (http.route) count()",
            "format \"<name>\" as service | top by (service)",
            "stats by (user_id) count()",
            "stats by (\"event:event_name:0\") count(\"span_attr:a:b\")",
            "format \"<name>: <q:span_attr:http.route> <_>\" as \"a:b\" | stats by (\"a:b\") count()",
            "unpack_json | format \"<http.route>\"",
        ] {
            assert_eq!(refused(&format!("* | {pipes}")), None, "{pipes}");
        }
    }
}
