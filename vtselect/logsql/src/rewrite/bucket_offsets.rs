//! The direction of the offset in `stats by (_time:1d offset 2h)`.

use crate::ast::{LogsqlQuery, Pipe};

impl LogsqlQuery {
    /// Makes the offset of a bucket act like that of a time zone, for every field: with `offset 2h`, days start at
    /// midnight in `+02:00`, which is two hours earlier. Without this rewrite, the offset makes buckets start later.
    pub(super) fn treat_offsets_as_time_zones(&mut self) {
        self.for_each_query(&mut |query| {
            for pipe in &mut query.pipes {
                if let Pipe::Stats(stats) = pipe {
                    for bucket in stats.by.iter_mut().filter_map(|by| by.bucket.as_mut()) {
                        // A subtraction, unlike a negation, does not turn 0 into -0.
                        bucket.offset = 0.0 - bucket.offset;
                    }
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParseContext, parse_query};

    fn bucket_start(by: &str, value: &str) -> String {
        let mut query = parse_query(&format!("* | stats by ({by}) count()"), &ParseContext::at(0)).expect(by);
        query.treat_offsets_as_time_zones();
        let Some(Pipe::Stats(stats)) = query.pipes.first() else {
            panic!("{by}");
        };
        let bucket = stats.by.first().and_then(|by| by.bucket).expect("a bucket");
        bucket.apply(value).into_owned()
    }

    #[test]
    fn days_begin_at_midnight_of_the_zone() {
        for (by, start) in [
            ("_time:1d", "2024-05-06T00:00:00Z"),
            ("_time:1d offset 2h", "2024-05-05T22:00:00Z"),
            ("_time:1d offset -5h30m", "2024-05-05T05:30:00Z"),
            ("_time:month offset 8h", "2024-04-30T16:00:00Z"),
            ("_time:week offset 8h", "2024-05-05T16:00:00Z"),
            ("_time:1w offset 4d", "2024-05-05T00:00:00Z"),
            ("due:1d offset 2h", "2024-05-05T22:00:00Z"),
        ] {
            assert_eq!(bucket_start(by, "2024-05-06T03:00:00Z"), start, "{by}");
        }
    }

    #[test]
    fn an_offset_makes_buckets_of_numbers_start_earlier() {
        assert_eq!(bucket_start("n:10 offset 3", "15"), "7");
        assert_eq!(bucket_start("n:10 offset -3", "15"), "13");
    }
}
