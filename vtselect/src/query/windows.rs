//! Windows of time that numbers are asked for, such as "the last five minutes" at each point of a chart. They may overlap: so spans
//! are grouped by parts of which every window has a whole number, and each part is added to all windows that hold it.

use super::ranked::RankedNumbers;
use common::contract::{QueryContext, QueryError};
use common::query::scalar::{Bucket, BucketSize};
use common::query::states::Quantile;
use common::query::{Column, GroupKey, KeyValue, SpanField};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use std::ops::Range;

/// More parts are refused.
const MOST_PARTS: u64 = 100_000;

/// Windows of one width, whose ends lie one step apart. What starts at the end of a window is not in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Windows {
    pub first_end: UnixNanos,
    /// In nanoseconds, and not 0
    pub step: u64,
    pub count: usize,
    /// In nanoseconds, and not 0
    pub width: u64,
}

impl Windows {
    /// A single window.
    pub fn one(end: UnixNanos, width: u64) -> Self {
        Self {
            first_end: end,
            step: 1,
            count: 1,
            width: width.max(1),
        }
    }

    /// From the start of the first to the end of the last.
    pub fn range(&self) -> TimeRange {
        let later = self.step.saturating_mul(self.count.saturating_sub(1) as u64);
        let end = self.first_end.0.saturating_add(later);
        TimeRange::new(
            UnixNanos(self.first_end.0.saturating_sub(self.width)),
            UnixNanos(end.saturating_sub(1)),
        )
    }

    /// What spans are grouped by; nothing where a single window needs no parts.
    ///
    /// # Errors
    /// Where there would be too many parts.
    pub fn keys(&self) -> Result<Vec<GroupKey>, QueryError> {
        if self.count <= 1 {
            return Ok(Vec::new());
        }
        let TimeRange { start, end } = self.range();
        let parts_of = |length: u64| (end.0 - start.0) / length;
        let part = self.part();
        if parts_of(part) <= MOST_PARTS {
            return Ok(vec![parts_from(self.first_start(), part)]);
        }
        if parts_of(self.step.max(1)) <= MOST_PARTS / 2 {
            return Ok(self.bounds());
        }
        Err(QueryError::Invalid(
            "the range window is too long for this step: choose a larger step or a shorter range".into(),
        ))
    }

    /// Groups spans by the last start and by the last end of a window before them. That makes two parts of each step, however little
    /// time windows and steps have in common: Grafana asks for an hour and 15 seconds at each hour.
    fn bounds(&self) -> Vec<GroupKey> {
        let bounds = [self.first_start(), self.first_end.0.into()];
        bounds.map(|bound| parts_from(bound, self.step.max(1))).into()
    }

    fn first_start(&self) -> i128 {
        i128::from(self.first_end.0) - i128::from(self.width)
    }

    /// The numbers of the windows that hold a part, by its values of [`Self::keys`]: it begins at the last of these times.
    pub fn holding<'k>(&self, part: impl IntoIterator<Item = KeyValue<'k>>) -> Range<usize> {
        let mut start: Option<i64> = None;
        for bound in part {
            let KeyValue::Int(bound) = bound else { return 0..0 };
            start = start.max(Some(bound));
        }
        let Some(start) = start else { return 0..self.count };
        let since_first = i128::from(start) - i128::from(self.first_end.0);
        let step = i128::from(self.step.max(1));
        let first = since_first.div_euclid(step) + 1;
        let end = (since_first + i128::from(self.width)).div_euclid(step) + 1;
        let place = |number: i128| usize::try_from(number.max(0)).unwrap_or(usize::MAX).min(self.count);
        place(first)..place(end).max(place(first))
    }

    /// The largest width of which windows and steps have whole numbers.
    fn part(&self) -> u64 {
        let (mut a, mut b) = (self.step.max(1), self.width.max(1));
        while b != 0 {
            (a, b) = (b, a % b);
        }
        a
    }
}

/// Parts of one length, one of which begins at `bound`.
fn parts_from(bound: i128, length: u64) -> GroupKey {
    GroupKey {
        column: Column::Field(SpanField::Start),
        bucket: Some(Bucket {
            size: BucketSize::Number(length as f64),
            offset: bound.rem_euclid(length.into()) as f64,
        }),
    }
}

/// A whole number for each window, which is exact however many windows a part is added to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WindowSums(Vec<i128>);

impl WindowSums {
    pub fn new(windows: &Windows) -> Self {
        Self(vec![0; windows.count + 1])
    }

    /// Adds a number to some windows.
    pub fn add(&mut self, windows: Range<usize>, number: i128) {
        // Each place has the difference from the window before.
        if windows.is_empty() {
            return;
        }
        for (place, change) in [(windows.start, number), (windows.end, -number)] {
            if let Some(sum) = self.0.get_mut(place) {
                *sum += change;
            }
        }
    }

    /// The sums of all windows.
    pub fn finish(mut self) -> Vec<i128> {
        self.0.pop();
        let mut sum = 0;
        for change in &mut self.0 {
            sum += *change;
            *change = sum;
        }
        self.0
    }
}

/// Values of which quantiles of each window are wanted. They stay where they are, however many windows they are in.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct WindowTimes<'q>(Vec<(Range<usize>, &'q Quantile)>);

impl<'q> WindowTimes<'q> {
    /// Adds values to some windows.
    pub fn add(&mut self, windows: Range<usize>, times: &'q Quantile) {
        if !windows.is_empty() {
            self.0.push((windows, times));
        }
    }

    /// What `share` of the values do not exceed, in each of `count` windows; `None` in those without values.
    ///
    /// # Errors
    /// Once the query is over, and where it would take too much memory.
    pub fn finish(mut self, count: usize, share: f64, query: &QueryContext) -> Result<Vec<Option<f64>>, QueryError> {
        // Later parts neither begin nor end in earlier windows: those that a window loses are the first that it had.
        self.0.sort_by_key(|(windows, _)| (windows.start, windows.end));
        let bytes = self.peak_values().saturating_mul(BYTES_PER_VALUE);
        let reserved = query.reserve(bytes, "computing quantiles");
        let found = reserved.and_then(|()| self.slide(count, share));
        // What is refused counts as well.
        query.release(bytes);
        found
    }

    /// The most values that [`Self::slide`] holds at a time. It adds the parts that enter a window before it removes those that
    /// leave. The parts must be sorted.
    fn peak_values(&self) -> usize {
        let mut leaving = self.0.iter().peekable();
        let mut held = 0;
        let mut peak = 0;
        for (entering, times) in &self.0 {
            while let Some((_, times)) = leaving.next_if(|(windows, _)| windows.end < entering.start) {
                held -= times.number_count();
            }
            held += times.number_count();
            peak = peak.max(held);
        }
        peak
    }

    /// Goes from window to window with the values that each has.
    fn slide(self, count: usize, share: f64) -> Result<Vec<Option<f64>>, QueryError> {
        let numbers = self.0.iter().flat_map(|(_, times)| times.numbers());
        let mut inside = RankedNumbers::new(numbers.map(|(number, _)| number));
        let (mut coming, mut leaving) = (self.0.iter().peekable(), self.0.iter().peekable());
        let mut quantiles = Vec::new();
        for window in 0..count {
            give_way()?;
            while let Some((_, times)) = coming.next_if(|(windows, _)| windows.start <= window) {
                give_way()?;
                inside.add(times.numbers());
            }
            while let Some((_, times)) = leaving.next_if(|(windows, _)| windows.end <= window) {
                give_way()?;
                inside.remove(times.numbers());
            }
            quantiles.push(inside.quantile(share));
        }
        Ok(quantiles)
    }
}

/// What a value takes while windows slide over it: with its count, in a list that may be half empty.
const BYTES_PER_VALUE: usize = 4 * size_of::<u64>();

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TenantId;
    use common::query::states::Partial as _;
    use common::schedule::WorkPool;
    use proptest::prelude::*;
    use std::time::Duration;

    fn quantile(values: &[i64]) -> Quantile {
        let mut all = Quantile::default();
        all.update_i64s(values);
        all
    }

    proptest! {
        #[test]
        fn each_window_sums_what_starts_in_it(
            (first_end, step, count, width) in (1..500u64, 1..40u64, 1..12usize, 1..90u64),
            starts in proptest::collection::vec(0..900i64, 0..30),
        ) {
            let windows = Windows { first_end: UnixNanos(first_end), step, count, width };
            let inside = |window: usize| {
                let end = first_end as i64 + window as i64 * step as i64;
                starts.iter().copied().filter(move |start| (end - width as i64..end).contains(start))
            };
            let counts: Vec<i128> = (0..count).map(|window| inside(window).count() as i128).collect();
            let latest: Vec<Option<f64>> = (0..count).map(|window| Some(inside(window).max()? as f64)).collect();
            let range = windows.range();
            let values: Vec<Quantile> = starts.iter().map(|start| quantile(&[*start])).collect();
            for keys in [windows.keys().unwrap(), windows.bounds()] {
                let mut sums = WindowSums::new(&windows);
                let mut times = WindowTimes::default();
                let all = starts.iter().zip(&values);
                for (start, one) in all.filter(|(start, _)| range.contains(UnixNanos(start.cast_unsigned()))) {
                    let buckets = keys.iter().filter_map(|key| key.bucket);
                    let holding = windows.holding(buckets.map(|bucket| KeyValue::Int(bucket.truncate_time(*start))));
                    sums.add(holding.clone(), 1);
                    times.add(holding, one);
                }
                prop_assert_eq!(sums.finish(), counts.clone());
                prop_assert_eq!(times.finish(count, 1.0, &QueryContext::unlimited()).unwrap(), latest.clone());
            }
        }

        #[test]
        fn quantiles_of_windows_are_those_of_their_values(
            parts in proptest::collection::vec((0..6usize, proptest::collection::vec(0..1_000i64, 0..20)), 0..12),
            (width, share) in (1..5usize, 0.0..1.1f64),
        ) {
            let parts: Vec<_> = parts.iter().map(|(first, values)| (*first, quantile(values))).collect();
            let mut times = WindowTimes::default();
            let mut naive = vec![Quantile::default(); 10];
            for (first, part) in &parts {
                let windows = *first..first + width;
                naive[windows.clone()].iter_mut().for_each(|all| all.merge(part.clone()));
                times.add(windows, part);
            }
            let naive: Vec<Option<f64>> = naive.iter().map(|all| all.text(share).parse().ok()).collect();
            prop_assert_eq!(times.finish(10, share, &QueryContext::unlimited()).unwrap(), naive);
        }
    }

    #[test]
    fn windows_have_few_parts_unless_they_are_long_and_many() {
        const SECOND: u64 = 1_000_000_000;
        let month = |step: u64, width: u64| Windows {
            first_end: UnixNanos(1_700_000_000 * SECOND),
            step: step * SECOND,
            count: (30 * 86_400 / step) as usize,
            width: width * SECOND,
        };
        for (step, width, keys) in [
            (3_600, 7_200, Some(1)),
            (3_600, 3_615, Some(2)),
            (300, 365 * 86_400, None),
        ] {
            assert_eq!(
                month(step, width).keys().ok().map(|keys| keys.len()),
                keys,
                "{step} {width}"
            );
        }
    }

    #[test]
    fn quantiles_end_with_their_query_and_within_its_memory() {
        let [few, many] = [100, 20_000].map(|values| quantile(&(1..=values).collect::<Vec<_>>()));
        let times = |part| {
            let mut times = WindowTimes::default();
            (0..10).for_each(|window| times.add(window..window + 2, part));
            times
        };
        let small = QueryContext::new(Duration::from_secs(60), 1 << 10);
        assert!(matches!(
            times(&few).finish(11, 0.5, &small),
            Err(QueryError::OverBudget { .. })
        ));
        assert_eq!(small.memory_used(), 0);
        // Parts of which only a sketch is left.
        let all = times(&many).finish(11, 0.5, &QueryContext::unlimited()).unwrap();
        assert!(
            all.iter().all(|half| (half.unwrap() / 10_000.0 - 1.0).abs() < 0.005),
            "{all:?}"
        );
        let greatest = times(&many).finish(11, 1.0, &QueryContext::unlimited()).unwrap();
        assert_eq!(greatest, [Some(20_000.0); 11]);
    }

    #[test]
    fn memory_of_quantiles_depends_on_the_window_and_not_on_the_range() {
        let part = quantile(&(1..=100).collect::<Vec<_>>());
        let mut times = WindowTimes::default();
        (0..1_000).for_each(|window| times.add(window..window + 2, &part));
        // Two parts are in a window, and a third one enters before the first one leaves.
        let context = QueryContext::new(Duration::from_secs(60), 300 * BYTES_PER_VALUE);
        assert_eq!(times.finish(1_001, 1.0, &context).unwrap(), [Some(100.0); 1_001]);
    }

    #[tokio::test]
    async fn a_cancelled_query_computes_no_further_windows() {
        let (pool, query) = (WorkPool::new("test", 1).unwrap(), QueryContext::unlimited());
        let (ended, context) = (query.clone(), query.clone());
        let work = move || {
            let one = quantile(&[1]);
            let mut times = WindowTimes::default();
            times.add(0..usize::MAX, &one);
            ended.cancel();
            // So many windows would take days.
            times.finish(1 << 40, 0.5, &context)
        };
        let found = pool.done(TenantId::default(), &query, work).await.unwrap();
        assert!(matches!(found, Err(QueryError::Cancelled)));
    }
}
