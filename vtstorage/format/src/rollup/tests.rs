//! Tests of the buckets, and of the levels that builds and merges write.

mod fuzz_corpus;

use super::*;
use common_model::time::UnixNanos;
use proptest::prelude::*;

const HOUR: u64 = 60 * MINUTE;

proptest! {
    #[test]
    fn a_duration_is_in_its_bucket_and_close_to_the_midpoint(bits in any::<u64>(), shift in 1..64u32) {
        let nanos = bits >> shift;
        let bucket = buckets::bucket_of(nanos);
        prop_assert!(buckets::start(bucket) <= nanos && nanos < buckets::start(bucket + 1));
        let error = buckets::midpoints()[usize::from(bucket)].abs_diff(nanos) as f64;
        prop_assert!(error <= (nanos as f64 * buckets::RELATIVE_ERROR).max(6.0), "{nanos}");
    }
}

#[test]
fn histograms_round_trip() {
    let counts = [(0, 1), (14, 14), (29, 15), (30, 16), (3_000, u64::MAX)];
    let mut sum = buckets::BucketCounts::new();
    let mut encoded = ByteList::default();
    for index in 0..2 {
        sum.add(counts.iter().rev().copied());
        sum.drain_into(&mut encoded);
        assert!(buckets::decode_histogram(encoded.get(index)).eq(counts));
    }
}

#[test]
fn every_boundary_starts_its_bucket() {
    for bucket in 1..buckets::count() {
        assert_eq!(buckets::bucket_of(buckets::start(bucket)), bucket);
        assert_eq!(buckets::bucket_of(buckets::start(bucket) - 1), bucket - 1);
    }
}

#[test]
fn quantiles_are_within_one_percent() {
    let factor = (1.0 + buckets::RELATIVE_ERROR) * (1.0 + common_plan::query::states::RELATIVE_ERROR);
    assert!(factor < 1.01, "{factor}");
}

fn scope() -> RollupScope {
    RollupScope {
        kind: RollupKind::Spans,
        tier: RollupTier::Base,
        tenant: TenantId(0),
        epoch: Epoch(0),
        slots: None,
        starts: TimeRange::ALL,
        dimensions: Vec::new(),
        sampling: Default::default(),
        blocks: VersionSet::default(),
        context: None,
    }
}

/// Returns the file and the contents that its trailer leads to.
fn open((_, file): (RollupHeader, Vec<u8>)) -> (Vec<u8>, Option<RollupContents>) {
    let (body, trailer) = file.split_last_chunk().unwrap();
    let section = header_section(*trailer, body.len() as u64).unwrap();
    let contents = file.read(section).unwrap().contents;
    (file, contents)
}

fn read_level(file: &impl SectionReader, level: &RollupLevel) -> Vec<Cells> {
    let intervals = file.read(level.intervals).unwrap();
    let read = |interval| Cells::read(file, interval, level.detail).unwrap();
    intervals.iter().map(read).collect()
}

fn add_row(builder: &mut RollupBuilder<1>, service: u8, name: u64, start: u64, duration: u64) {
    let key = SeriesKey {
        service: &[service],
        common: &[],
        details: &name.to_le_bytes(),
    };
    let series = builder.series_number(key).unwrap();
    let trace = TraceId([duration as u8; 16]);
    builder.add(series, UnixNanos(start), [duration], Some(trace));
}

#[test]
fn each_level_has_all_rows_and_the_first_nanosecond_is_separate() {
    let mut builder = RollupBuilder::<1>::new(10);
    let in_each_minute = (0..30).map(|minute| HOUR + minute * MINUTE + 1);
    for start in in_each_minute.chain([HOUR, HOUR + MINUTE]) {
        for duration in 1..=10 {
            add_row(&mut builder, 0, duration % 2, start, duration);
        }
    }
    let (file, contents) = open(builder.finish(scope(), usize::MAX).unwrap());
    let contents = contents.unwrap();
    let levels = contents.levels(Projection::Services, CellDetail::Exemplars);
    let levels: Vec<Vec<Cells>> = levels.map(|level| read_level(&file, level)).collect();
    // Days would save no cells.
    let [six_hours, hours, five_minutes, minutes] = levels.as_slice() else {
        panic!("{levels:?}");
    };
    let counts = |level: &[Cells]| level.iter().map(|cells| cells.counts[0]).collect::<Vec<_>>();
    assert_eq!(counts(six_hours), [320]);
    assert_eq!(counts(hours), [10, 310]);
    assert_eq!(counts(five_minutes), [10, 60, 50, 50, 50, 50, 50]);
    let summary = DurationSummary {
        sum: 31 * 55,
        min: 1,
        max: 10,
    };
    assert_eq!(hours[1].measures[0].summaries, [summary]);
    assert_eq!(hours[1].exemplars[0].trace, TraceId([10; 16]));
    let histogram = buckets::decode_histogram(hours[1].measures[0].histograms.get(0));
    assert!(histogram.eq((1..=10).map(|bucket| (bucket, 31))));
    let starts = minutes.iter().map(|cells| cells.starts.start.0 - HOUR);
    assert!(starts.take(4).eq([0, 1, MINUTE, MINUTE + 1]));
}

#[test]
fn a_small_budget_keeps_counts_and_long_intervals() {
    let build = |budget: usize| {
        let mut builder = RollupBuilder::<1>::new(100);
        for row in 0..20_000u64 {
            let duration = xxhash_rust::xxh3::xxh3_64(&row.to_le_bytes()) % 1_000_000_000;
            add_row(&mut builder, 0, row % 20, HOUR + 1 + row * MINUTE / 100, duration);
        }
        open(builder.finish(scope(), budget).unwrap())
    };
    let (_, contents) = build(usize::MAX);
    assert_eq!(contents.unwrap().resolution().durations, [Some(1); 2]);
    let (file, contents) = build(30_000);
    assert!(file.len() < 32_000, "{}", file.len());
    let resolution = contents.unwrap().resolution();
    assert!(
        matches!(resolution.counts, [Some(1 | 2), Some(1 | 2)]),
        "{resolution:?}"
    );
    assert!(matches!(resolution.durations[0], Some(2..)), "{resolution:?}");
    assert!(build(0).1.is_none());
}

/// Returns the services that are folded, and the number of rows in each projection.
fn folded_services_and_rows(file: &impl SectionReader, contents: &RollupContents) -> (Vec<u8>, [u64; 2]) {
    let folded = file.read(contents.folded).unwrap();
    let services = folded.iter().map(|key| SeriesKey::decode(key).unwrap().service[0]);
    let rows = Projection::ALL.map(|projection| {
        let level = contents.levels(projection, CellDetail::Counts).next().unwrap();
        let level = read_level(file, level);
        level.iter().flat_map(|cells| &cells.counts).sum::<u64>()
    });
    (services.collect(), rows)
}

#[test]
fn only_the_service_with_the_most_series_is_folded_also_in_a_merge() {
    let build = |names_by_service: &[u64]| {
        let mut builder = RollupBuilder::<1>::new(10);
        for (service, names) in names_by_service.iter().enumerate() {
            (0..*names).for_each(|name| add_row(&mut builder, service as u8, name, HOUR, 5));
        }
        open(builder.finish(scope(), usize::MAX).unwrap())
    };
    // The limit is reached at a series of the second service.
    let (folded_file, folded) = build(&[9, 3]);
    let (plain_file, plain) = build(&[2, 4]);
    let [folded, plain] = [folded, plain].map(Option::unwrap);
    assert_eq!(folded_services_and_rows(&folded_file, &folded), (vec![0], [12, 3]));
    assert_eq!(folded_services_and_rows(&plain_file, &plain), (vec![], [6, 6]));

    let inputs = [(plain_file, &plain), (folded_file, &folded)];
    let (file, merged) = open(merge_rollups(&inputs, &RollupCorrection::default(), scope(), merge_limits(10)).unwrap());
    assert_eq!(folded_services_and_rows(&file, &merged.unwrap()), (vec![0], [18, 7]));
    assert!(build(&[1; 11]).1.is_none());
}

fn merge_limits(series: usize) -> MergeLimits {
    MergeLimits {
        series,
        file_bytes: usize::MAX,
        level_memory_bytes: usize::MAX,
    }
}

#[test]
fn a_merge_lists_a_folded_service_whose_rows_no_input_has_stored() {
    let mut builder = RollupBuilder::<1>::new(10_000);
    for version in 0..2_000u64 {
        let key = SeriesKey {
            service: &[0],
            common: &xxhash_rust::xxh3::xxh3_64(&version.to_le_bytes()).to_le_bytes(),
            details: &[1],
        };
        let series = builder.series_number(key).unwrap();
        builder.add(series, UnixNanos(HOUR), [5], None);
    }
    (0..10).for_each(|_| add_row(&mut builder, 1, 0, HOUR, 5));
    let (file, contents) = open(builder.finish(scope(), 2_000).unwrap());
    let contents = contents.unwrap();
    assert!(contents.projection(Projection::Services).is_none());

    let (file, merged) = open(
        merge_rollups(
            &[(file, &contents)],
            &RollupCorrection::default(),
            scope(),
            merge_limits(10_000),
        )
        .unwrap(),
    );
    let folded = file.read(merged.unwrap().folded).unwrap();
    assert_eq!(folded.iter().count(), 2_000);
}

#[test]
fn a_merge_omits_the_levels_that_do_not_fit_into_its_memory() {
    let mut builder = RollupBuilder::<1>::new(100);
    (0..20_000).for_each(|row| add_row(&mut builder, 0, row % 20, HOUR + 1 + row * MINUTE / 100, 5));
    let (file, contents) = open(builder.finish(scope(), usize::MAX).unwrap());
    let contents = contents.unwrap();
    assert_eq!(contents.resolution().counts, [Some(1); 2]);
    let limits = MergeLimits {
        level_memory_bytes: 20_000,
        ..merge_limits(100)
    };
    let (_, merged) = open(merge_rollups(&[(file, &contents)], &RollupCorrection::default(), scope(), limits).unwrap());
    assert_eq!(merged.unwrap().resolution().counts, [Some(1), Some(2)]);
}
