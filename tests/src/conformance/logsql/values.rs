//! Table-driven cases for values: parsing, formatting and bucketing of numbers, durations, sizes, timestamps and
//! addresses.

use vtselect_logsql::value::*;

use super::tables::TableRunners;
use super::{CaseFields, same_number};
use crate::conformance::CaseOutcome;

pub(super) const TABLES: TableRunners = &[
    ("TestTryParseUint64_Success", |args| {
        check_number(parse_uint(args.string("s")).map(|n| n as f64), args)
    }),
    ("TestTryParseUint64_Failure", |args| {
        check_rejected(parse_uint(args.string("s")))
    }),
    ("TestTryParseInt64_Success", |args| {
        check_number(parse_int(args.string("s")).map(|n| n as f64), args)
    }),
    ("TestTryParseInt64_Failure", |args| {
        check_rejected(parse_int(args.string("s")))
    }),
    ("TestTryParseFloat64_Success", |args| {
        check_number(parse_float(args.string("s")), args)
    }),
    ("TestTryParseFloat64_Failure", |args| {
        check_rejected(parse_float(args.string("s")))
    }),
    ("TestTryParseFloat64Exact_Success", |args| {
        check_number(parse_float_exact(args.string("s")), args)
    }),
    ("TestTryParseFloat64Exact_Failure", |args| {
        check_rejected(parse_float_exact(args.string("s")))
    }),
    ("TestTryParseBytes_Success", |args| {
        check_number(parse_size(args.string("s")).map(|n| n as f64), args)
    }),
    ("TestTryParseBytes_Failure", |args| {
        check_rejected(parse_size(args.string("s")))
    }),
    ("TestTryParseDuration_Success", |args| {
        same_number(
            parse_duration(args.string("s")).map_or(f64::NAN, |ns| ns as f64),
            args.number("nsecsExpected"),
        )
    }),
    ("TestTryParseDuration_Failure", |args| {
        check_rejected(parse_duration(args.string("s")))
    }),
    ("TestTryParseIPv4String_Success", |args| {
        check_formatted(parse_ipv4(args.string("s")).map(format_ipv4), args, "s")
    }),
    ("TestTryParseIPv4_Failure", |args| {
        check_rejected(parse_ipv4(args.string("s")))
    }),
    ("TestTryParseIPv4Mask_Success", |args| {
        check_number(parse_ipv4_mask(args.string("s")).map(|n| n as f64), args)
    }),
    ("TestTryParseIPv4Mask_Failure", |args| {
        check_rejected(parse_ipv4_mask(args.string("s")))
    }),
    ("TestTryParseTimestampISO8601String_Success", |args| {
        check_formatted(parse_iso8601(args.string("s")).map(format_iso8601), args, "s")
    }),
    ("TestTryParseTimestampISO8601_Failure", |args| {
        check_rejected(parse_iso8601(args.string("s")))
    }),
    ("TestTryParseTimestampRFC3339NanoString_Success", |args| {
        check_formatted(
            parse_rfc3339(args.string("s")).map(format_rfc3339),
            args,
            "timestampExpected",
        )
    }),
    ("TestTryParseTimestampRFC3339Nano_Failure", |args| {
        check_rejected(parse_rfc3339(args.string("s")))
    }),
    ("TestMarshalDurationString", |args| {
        check_formatted(Some(format_duration(integer(args, "nsecs"))), args, "resultExpected")
    }),
    ("TestMarshalFloat64String", |args| {
        check_formatted(Some(format_float(args.number("f"))), args, "resultExpected")
    }),
    ("TestTruncateInt64", |args| {
        check_number(
            Some(truncate_i64(integer(args, "n"), integer(args, "bucketSize"), integer(args, "offset")) as f64),
            args,
        )
    }),
    ("TestTruncateUint64", truncate_unsigned),
    ("TestTruncateUint32", truncate_unsigned),
    ("TestTruncateFloat64", |args| {
        check_number(
            Some(truncate_f64(
                args.number("n"),
                args.number("bucketSize"),
                args.number("offset"),
            )),
            args,
        )
    }),
    ("TestTruncateTimestamp", truncate_time),
];

fn check_number(found: Option<f64>, args: &CaseFields<'_>) -> CaseOutcome {
    same_number(found.unwrap_or(f64::NAN), args.number("resultExpected"))
}

fn check_formatted(found: Option<String>, args: &CaseFields<'_>, expected: &str) -> CaseOutcome {
    CaseOutcome::equal(found.as_deref(), Some(args.string(expected)))
}

fn check_rejected<T: std::fmt::Debug>(found: Option<T>) -> CaseOutcome {
    CaseOutcome::check(found.is_none(), || format!("accepted as {found:?}"))
}

fn integer(args: &CaseFields<'_>, key: &str) -> i64 {
    args.get(key).unwrap_or_else(|| args.number(key) as i64)
}

fn truncate_unsigned(args: &CaseFields<'_>) -> CaseOutcome {
    let argument = |key| args.get(key).unwrap_or_default();
    check_number(
        Some(truncate_u64(argument("n"), argument("bucketSize"), argument("offset")) as f64),
        args,
    )
}

fn truncate_time(args: &CaseFields<'_>) -> CaseOutcome {
    let offset = match args.string("offsetStr") {
        "" => Some(0.0),
        offset => BucketSpec::parse_offset(offset),
    };
    let (Some(size), Some(offset)) = (BucketSize::parse(args.string("bucketSizeStr")), offset) else {
        return CaseOutcome::Failed("the bucket was refused".to_owned());
    };
    let truncated = parse_rfc3339(args.string("timestampStr")).map(|ns| BucketSpec { size, offset }.truncate_time(ns));
    check_formatted(truncated.map(format_rfc3339), args, "resultExpected")
}
