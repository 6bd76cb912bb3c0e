//! The order of `sort`, `first` and `last` without `by`.

use crate::ast::pipes::SortField;
use crate::ast::{LogsqlQuery, Pipe};

impl LogsqlQuery {
    /// Makes a sort without fields compare those that the pipe before it lists, in that order. The sort itself can only
    /// take the fields by name, because the order of the columns may differ between blocks.
    pub(super) fn name_sort_fields(&mut self) {
        self.for_each_query(&mut |query| {
            let mut listed = Vec::new();
            for pipe in &mut query.pipes {
                let by = match pipe {
                    Pipe::Sort(sort) => &mut sort.by,
                    Pipe::First(rows) | Pipe::Last(rows) => &mut rows.by,
                    Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) => continue,
                    other => {
                        listed = listed_fields(other);
                        continue;
                    }
                };
                let names = std::mem::take(&mut listed);
                if by.is_empty() {
                    by.extend(names.into_iter().map(|name| SortField {
                        name,
                        descending: false,
                    }));
                }
            }
        });
    }
}

/// Returns all fields of the pipe's output, or none if the pipe does not list them.
fn listed_fields(pipe: &Pipe) -> Vec<String> {
    match pipe {
        Pipe::Fields(list) if list.fields.iter().all(|field| field.prefix().is_none()) => {
            list.fields.iter().map(|field| field.as_str().to_owned()).collect()
        }
        Pipe::Stats(stats) => {
            let keys = stats.by.iter().map(|by| &by.field);
            keys.chain(stats.calls.iter().map(|call| &call.result))
                .cloned()
                .collect()
        }
        Pipe::Uniq(uniq) => uniq.by.iter().chain(&uniq.hits).cloned().collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn sorts_without_fields_follow_the_listed_order() {
        for (given, last_pipe) in [
            ("* | stats by (z) count() a | filter a:>1 | sort", "sort by (z, a)"),
            ("* | fields z, a | last 2", "last 2 by (z, a)"),
            ("* | uniq by (z) with hits | first", "first by (z, hits)"),
            ("* | fields z, a | sort by (a)", "sort by (a)"),
            ("* | fields z, a* | sort", "sort"),
            ("* | fields z | len(z) as a | sort", "sort"),
        ] {
            let mut query = parse_query(given, &ParseContext::at(0)).expect(given);
            query.name_sort_fields();
            let last = query.pipes.last().expect("a pipe");
            assert_eq!(last.to_string(), last_pipe, "{given}");
        }
    }
}
