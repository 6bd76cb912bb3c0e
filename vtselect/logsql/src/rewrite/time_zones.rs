//! Time zone handling for `stats by (_time:1d offset 2h)`.

use super::TIME;
use crate::ast::pipes::StatsGroupBy;
use crate::ast::{LogsqlQuery, Pipe};
use crate::value::DAY;

impl LogsqlQuery {
    /// Interprets the offset of time buckets as a time zone, as the LogsQL documentation specifies: with `offset 2h`,
    /// days start at midnight in `+02:00`. Without this rewrite, the offset makes buckets start later.
    pub(super) fn treat_offsets_as_time_zones(&mut self) {
        self.for_each_query(&mut |query| {
            for pipe in &mut query.pipes {
                if let Pipe::Stats(stats) = pipe {
                    stats.by.iter_mut().for_each(treat_offset_as_time_zone);
                }
            }
        });
    }
}

/// An offset of a day or more cannot be a time zone, and is left unchanged.
fn treat_offset_as_time_zone(by: &mut StatsGroupBy) {
    if by.field == TIME
        && let Some(bucket) = &mut by.bucket
        && bucket.offset.abs() < DAY as f64
    {
        bucket.offset = -bucket.offset;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParseContext, parse_query};
    use common_plan::query::scalar::{format_rfc3339, parse_rfc3339};

    #[test]
    fn days_begin_at_midnight_of_the_zone() {
        for (by, start) in [
            ("_time:1d", "2024-05-06T00:00:00Z"),
            ("_time:1d offset 2h", "2024-05-05T22:00:00Z"),
            ("_time:1d offset -5h30m", "2024-05-05T05:30:00Z"),
            ("_time:month offset 8h", "2024-04-30T16:00:00Z"),
            ("_time:week offset 8h", "2024-05-05T16:00:00Z"),
            ("_time:1w offset 4d", "2024-05-06T00:00:00Z"),
        ] {
            let mut query = parse_query(&format!("* | stats by ({by}) count()"), &ParseContext::at(0)).expect(by);
            query.treat_offsets_as_time_zones();
            let Some(Pipe::Stats(stats)) = query.pipes.first() else {
                panic!("{by}");
            };
            let bucket = stats.by.first().and_then(|by| by.bucket).expect("a bucket");
            let time = parse_rfc3339("2024-05-06T03:00:00Z").expect("a time");
            assert_eq!(format_rfc3339(bucket.truncate_time(time)), start, "{by}");
        }
    }
}
