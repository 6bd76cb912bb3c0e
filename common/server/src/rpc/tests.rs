mod callers;
mod fuzz_corpus;

use super::credentials::{CLUSTER_HEADER, CredentialsInterceptor, PROTOCOL_HEADER, RequiredMetadata};
use super::result_frames::{ReceivedResultItem, ResultAssembler};
use super::secrets::SECRET_HEADER;
use super::*;
use axum::http::HeaderMap;
use bytes::Bytes;
use common_cluster::*;
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::span::sampling::{SamplingRules, SamplingSettings, SamplingSigns, TraceStateWeights};
use common_plan::contract::{PlanHints, PlanOptions, QueryContext, QueryError, QueryMemoryPool, WriteError};
use common_plan::query::{QueryPlan, QueryResult};
use common_plan::wire::WireSchema;
use common_testing::golden;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::service::Interceptor as _;
use tonic::{Code, Request, Status};

fn write_errors() -> Vec<WriteError> {
    let reason = "because: ünusual".to_owned();
    let retry_after = Duration::from_nanos(1_500_000_001);
    vec![
        WriteError::Overloaded {
            reason: reason.clone(),
            retry_after,
        },
        WriteError::ReadOnly {
            reason: reason.clone(),
            retry_after,
        },
        WriteError::Unavailable(reason.clone()),
        WriteError::StaleEpoch(7),
        WriteError::Invalid(reason.clone()),
        WriteError::Storage(reason),
    ]
}

fn query_errors() -> Vec<QueryError> {
    let reason = "because\nof this".to_owned();
    vec![
        QueryError::Invalid(reason.clone()),
        QueryError::DeadlineExceeded(Duration::from_millis(2_500)),
        QueryError::Cancelled,
        QueryError::OverBudget {
            limit_bytes: 12_345,
            what: "grouping spans".into(),
        },
        QueryError::Overloaded(reason.clone()),
        QueryError::Unavailable(reason.clone()),
        QueryError::Storage(reason),
    ]
}

/// Simulates sending a status over the network, where only its headers are transmitted.
fn round_trip(status: Status) -> Status {
    let response = status.into_http::<String>();
    Status::from_header_map(response.headers()).expect("a status")
}

#[test]
fn errors_round_trip_through_statuses() {
    for error in write_errors() {
        let received = status::to_write_error(&round_trip(status::from_write_error(&error)));
        assert_eq!(format!("{received:?}"), format!("{error:?}"));
    }
    for error in query_errors() {
        let received = status::to_query_error(&round_trip(status::from_query_error(&error)));
        assert_eq!(format!("{received:?}"), format!("{error:?}"));
    }
}

#[test]
fn earlier_releases_read_newer_error_kinds_as_invalid() {
    let unknown_kind = proto::ErrorDetail {
        kind: i32::MAX,
        ..proto::ErrorDetail::default()
    };
    for error in [
        QueryError::Unsupported("reason".to_owned()),
        QueryError::OverBucketLimit("reason".to_owned()),
    ] {
        let sent = round_trip(status::from_query_error(&error));
        assert_eq!(format!("{:?}", status::to_query_error(&sent)), format!("{error:?}"));

        let unknown = Status::with_details(
            sent.code(),
            sent.message(),
            prost::Message::encode_to_vec(&unknown_kind).into(),
        );
        assert!(matches!(status::to_query_error(&unknown), QueryError::Invalid(reason) if reason == "reason"));
    }
}

#[test]
fn foreign_statuses_are_classified_by_code() {
    let unavailable = Status::unavailable("tcp connect error");
    assert!(
        matches!(status::to_write_error(&unavailable), WriteError::Unavailable(text) if text == "tcp connect error")
    );
    assert!(matches!(
        status::to_query_error(&unavailable),
        QueryError::Unavailable(_)
    ));
    let unauthenticated = Status::unauthenticated("no secret");
    assert!(matches!(
        status::to_write_error(&unauthenticated),
        WriteError::Unavailable(_)
    ));
    let full = Status::new(Code::ResourceExhausted, "");
    assert!(matches!(status::to_write_error(&full), WriteError::Overloaded { .. }));
    // The details describe a query error, but the status is read as a write error.
    let query = status::from_query_error(&QueryError::Overloaded("x".to_owned()));
    assert!(matches!(status::to_write_error(&query), WriteError::Overloaded { .. }));
}

#[test]
fn long_error_messages_are_truncated() {
    let long = QueryError::Storage("ü".repeat(100_000));
    let received = status::to_query_error(&round_trip(status::from_query_error(&long)));
    assert!(matches!(received, QueryError::Storage(text) if text.len() == 2 << 10));
}

fn sample_write(payload_len: usize) -> ReplicaWrite {
    let part = RequestPart {
        id: RequestId(u128::MAX - 3),
        slots: [Slot(0), Slot(1023)].into_iter().collect(),
        bytes: 9,
    };
    ReplicaWrite {
        tenant: TenantId::new(1, 2),
        epoch: Epoch(5),
        parts: vec![part.clone(), part],
        length: 77,
        payload: (0..payload_len).map(|n| (n % 251) as u8).collect::<Vec<_>>().into(),
        compressed: true,
    }
}

#[test]
fn writes_round_trip_through_frames() {
    for (payload, count) in [
        (0, 1),
        (10, 1),
        (MAX_FRAME_PAYLOAD_BYTES, 1),
        (MAX_FRAME_PAYLOAD_BYTES + 1, 2),
        (10 << 20, 5),
    ] {
        let write = sample_write(payload);
        let frames = write_frames::frames(write.clone(), Some((NodeId(3), 4))).unwrap();
        assert_eq!(frames.len(), count);
        let mut frames = frames.into_iter();
        let mut assembler = write_frames::WriteAssembler::begin(frames.next().unwrap()).unwrap();
        frames.for_each(|frame| assembler.add(&frame).unwrap());
        assert_eq!(assembler.finish().unwrap(), (write, Some((NodeId(3), 4))));
    }
}

#[test]
fn truncated_or_oversized_writes_are_rejected() {
    let is_rejected = |outcome: Result<(), WriteError>| matches!(outcome, Err(WriteError::Invalid(_)));
    let frames = write_frames::frames(sample_write(MAX_FRAME_PAYLOAD_BYTES + 1), None).unwrap();
    let headless = write_frames::WriteAssembler::begin(frames[1].clone());
    assert!(is_rejected(headless.map(|_| ())));
    let truncated = write_frames::WriteAssembler::begin(frames[0].clone()).unwrap();
    assert!(is_rejected(truncated.finish().map(|_| ())));
    let mut long = write_frames::WriteAssembler::begin(frames[0].clone()).unwrap();
    long.add(&frames[1]).unwrap();
    assert!(is_rejected(long.add(&frames[1])));
    let mut twice = write_frames::WriteAssembler::begin(frames[0].clone()).unwrap();
    assert!(is_rejected(twice.add(&frames[0])));
}

/// Returns a result with strings that do not compress well.
fn services(count: u64) -> QueryResult {
    let text = |n: u64| format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    QueryResult::Services((0..count).map(|n| text(n).into()).collect())
}

async fn through_frames(result: &QueryResult, context: &QueryContext) -> Result<QueryResult, QueryError> {
    let frames = result_frames::frames(NodeResponsePart::Part(result.clone()), WireSchema::V5)?;
    assert!(frames.iter().all(|frame| frame.data.len() <= MAX_FRAME_PAYLOAD_BYTES));
    let mut assembler = ResultAssembler::new(context.clone(), Arc::default(), WireSchema::V5);
    let last = frames.len() - 1;
    for (index, frame) in frames.into_iter().enumerate() {
        match assembler.add(frame)? {
            Some(ReceivedResultItem::Part(part)) => {
                assert_eq!(index, last);
                return part.decode().await;
            }
            None => assert!(index < last),
            Some(ReceivedResultItem::End { .. }) => panic!("unexpected end of the stream"),
        }
    }
    panic!("no part was received")
}

#[tokio::test]
async fn results_round_trip_through_frames_and_release_their_memory() {
    for count in [0, 100, 10_000, 300_000] {
        let result = services(count);
        let context = QueryContext::new(Duration::from_secs(60), 64 << 20);
        assert!(through_frames(&result, &context).await.unwrap() == result);
        assert!(context.reserve(64 << 20, "all of it").is_ok());
    }
}

#[tokio::test]
async fn result_over_the_memory_budget_is_an_error() {
    let context = QueryContext::new(Duration::from_secs(60), 100 << 10);
    let outcome = through_frames(&services(20_000), &context).await;
    assert!(matches!(outcome, Err(QueryError::OverBudget { .. })), "{outcome:?}");
    assert!(context.reserve(100 << 10, "all of it").is_ok());
}

#[tokio::test]
async fn malformed_results_are_errors() {
    let frames = result_frames::frames(NodeResponsePart::Part(services(400_000)), WireSchema::V5).unwrap();
    assert!(frames.len() > 1);
    let assembler = || ResultAssembler::new(QueryContext::unlimited(), Arc::default(), WireSchema::V5);
    let unavailable =
        |outcome: Result<Option<ReceivedResultItem>, QueryError>| matches!(outcome, Err(QueryError::Unavailable(_)));
    let mut truncated = assembler();
    truncated.add(frames[0].clone()).unwrap();
    let end = result_frames::frames(NodeResponsePart::End { in_sync: true }, WireSchema::V5).unwrap();
    assert!(unavailable(truncated.add(end[0].clone())));
    let mut early = assembler();
    let mut last = frames[0].clone();
    last.more = false;
    assert!(unavailable(early.add(last)));
    let mut huge = frames[0].clone();
    huge.length = u64::MAX;
    assert!(unavailable(assembler().add(huge)));
    let mut garbled = result_frames::frames(NodeResponsePart::Part(services(3)), WireSchema::V5)
        .unwrap()
        .remove(0);
    garbled.data = Bytes::from(vec![0xff; garbled.data.len()]);
    let Ok(Some(ReceivedResultItem::Part(part))) = assembler().add(garbled) else {
        panic!("expected a complete part")
    };
    assert!(matches!(part.decode().await, Err(QueryError::Unavailable(_))));
}

prop_compose! {
    fn member()(
        id in any::<u64>(), zone in "[a-z]{0,3}", incarnation in any::<u128>(), draining in any::<bool>(),
        mark in any::<Option<(u64, bool)>>(), generation in any::<u64>(), full in any::<bool>(), stopped in any::<bool>(),
        slow_writes in any::<bool>(), bypass in any::<Option<(u64, [u64; 2])>>(),
    ) -> ClusterMember {
        ClusterMember {
            id: NodeId(id),
            addr: format!("host-{id}:1"),
            zone,
            incarnation: Incarnation(incarnation),
            state: if draining { MemberState::Draining } else { MemberState::Active },
            stale_marker: mark.map(|(generation, closing)| StaleMarker { generation, closing }),
            generation,
            full,
            stopped,
            slowness: MemberSlowness {
                reports: [if slow_writes { NodeOperation::Write } else { NodeOperation::Read }].into(),
                bypass: bypass.map(|(generation, holders)| WriteBypass {
                    generation,
                    holders: holders.map(NodeId),
                    is_active: true,
                    redundant_holders: Default::default(),
                }),
            },
            flags: None,
            disk_pressure: false,
            explicit_flags: None,
            pending: Default::default(),
            hint_holders: None,
            rollback_count: 0,
            lifecycle: None,
            weight: Default::default(),
        }
    }
}

prop_compose! {
    fn verification_round()(
        epoch in any::<u32>(), duplicates_from in proptest::option::of(0u32..3), pass in 0u8..4,
        days in proptest::collection::vec(any::<u32>(), 0..3),
    ) -> VerificationRound {
        VerificationRound {
            number: 0,
            started_at: 0,
            epoch: Epoch(epoch),
            duplicates_from: duplicates_from.map(Epoch),
            pass,
            awaited: BTreeSet::new(),
            findings: VerificationFindings {
                differing_days: days.into_iter().map(Date).collect(),
                ..VerificationFindings::default()
            },
        }
    }
}

prop_compose! {
    fn verification_state()(
        merged_from in proptest::option::of(0u32..3),
        running in proptest::option::of(verification_round()),
        last in proptest::option::of(verification_round()),
    ) -> VerificationState {
        VerificationState { merged_from: merged_from.map(Epoch), running, last, ..VerificationState::default() }
    }
}

prop_compose! {
    fn state()(
        cluster in any::<u128>(), version in 1u64.., epoch in any::<u32>(), slots in 0u32..=15, copies in any::<u8>(),
        members in proptest::collection::vec(member(), 0..4), oldest_day in any::<u32>(),
        verification in verification_state(),
        placement in proptest::collection::vec(
            proptest::collection::vec((any::<u32>(), proptest::collection::vec(any::<u64>(), 0..4)), 0..3), 0..5),
    ) -> ClusterState {
        let entry = |(from, replicas): (u32, Vec<u64>)| PlacementEntry {
            from: Epoch(from),
            last_day_of_earlier_epochs: Date(from / 3),
            lost: 0,
            replicas: replicas.into_iter().map(NodeId).collect(),
        };
        ClusterState {
            version,
            epoch: Epoch(epoch),
            members: members.into_iter().map(|member| (member.id, member)).collect(),
            placement: Placement {
                slots: placement.into_iter().map(|history| history.into_iter().map(entry).collect()).collect(),
            },
            oldest_day: Date(oldest_day),
            sealed: Epoch(oldest_day / 2),
            today: (oldest_day % 2 == 1).then_some(Date(oldest_day)),
            placed_at: u64::from(oldest_day) + 1,
            verification,
            tenant_names: common_cluster::BoundTenantNames([(TenantId(version), "shop".to_owned())].into()),
            remote_write_lease: RemoteWriteLease { holder: u64::MAX, beat: oldest_day.into(), until: 7 },
            ..ClusterState::new(
                ClusterId(cluster),
                ClusterSettings { replication_factor: copies, slots: 1 << slots, retention_seconds: 1 << 40 },
            )
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn states_survive(state in state()) {
        let frame = state_frame(Some(&state), state.version - 1);
        let bytes = prost::Message::encode_to_vec(&frame);
        let frame: proto::StateFrame = prost::Message::decode(bytes.as_slice()).unwrap();
        prop_assert_eq!(frame.version, state.version);
        let known = state_frame(Some(&state), state.version);
        prop_assert_eq!(state_from_frame(frame).unwrap(), Some(state));
        prop_assert_eq!(state_from_frame(known).unwrap(), None);
    }
}

#[test]
fn queries_round_trip() {
    let query = NodeQuery {
        plan: QueryPlan::traces_by_id(TenantId::new(1, 2), Vec::new()),
        version: 9,
        extent: Extent {
            slots: 1024,
            ranges: vec![ExtentRange {
                epochs: (Epoch(1), Epoch(u32::MAX)),
                slots: [Slot(7)].into_iter().collect(),
            }],
        },
        last_resort: true,
    };
    let context = QueryContext::new(Duration::from_secs(5), 1_000);
    let memory = |per_query| Arc::new(QueryMemoryPool::new(0, per_query, 1, "--memory", None));
    let request = messages::query_to_proto(&query, WireSchema::V5, &context).unwrap();
    let (received, schema, limits) = messages::query_from_proto(&request, &memory(5_000)).unwrap();
    assert_eq!(
        (format!("{received:?}"), schema),
        (format!("{query:?}"), WireSchema::V5)
    );
    assert_eq!(limits.memory_limit(), 1_000);
    assert!(limits.timeout() <= Duration::from_secs(5) && limits.timeout() > Duration::from_secs(1));
    assert_eq!(
        messages::query_from_proto(&request, &memory(10))
            .unwrap()
            .2
            .memory_limit(),
        10
    );
    assert_eq!((limits.is_names_only(), limits.enough_groups()), (false, None));
    let context = context.with_hints(PlanHints {
        names_only: true,
        enough_groups: 7,
        has_exclusive_traces: true,
        ..PlanHints::default()
    });
    let hinted = messages::query_to_proto(&query, WireSchema::V5, &context.child()).unwrap();
    let (_, _, hints) = messages::query_from_proto(&hinted, &memory(10)).unwrap();
    assert_eq!((hints.is_names_only(), hints.enough_groups()), (true, Some(7)));
    assert!(hints.has_exclusive_traces() && !limits.has_exclusive_traces());
    assert_eq!(hints.trace_limit(), None);
    let trace_limit = Some(common_plan::contract::TraceSizeLimit { spans: 3, bytes: 5 });
    let mut options = context.options();
    options.trace_limit = trace_limit;
    let limited = messages::query_to_proto(&query, WireSchema::V5, &context.with_options(options)).unwrap();
    let (_, _, limited) = messages::query_from_proto(&limited, &memory(10)).unwrap();
    assert_eq!(limited.trace_limit(), trace_limit);
    for (schema, expected) in [(4, "too old"), (99, "too new")] {
        let other = proto::QueryRequest {
            schema,
            ..request.clone()
        };
        let rejected = messages::query_from_proto(&other, &memory(10)).map(|_| ());
        assert!(
            matches!(&rejected, Err(QueryError::Unavailable(text)) if text.contains(expected)),
            "{rejected:?}"
        );
    }
    let broken = proto::QueryRequest {
        plan: Bytes::from_static(&[0xff; 9]),
        ..request
    };
    assert!(messages::query_from_proto(&broken, &memory(10)).is_err());
}

fn sampling_context(settings: &SamplingSettings) -> QueryContext {
    QueryContext::unlimited().with_options(PlanOptions {
        sampling: Some(SamplingRules::new(settings.clone())),
        ..PlanOptions::default()
    })
}

#[test]
fn a_storage_node_applies_the_sampling_settings_of_its_caller() {
    let query = NodeQuery {
        plan: QueryPlan::traces_by_id(TenantId::default(), Vec::new()),
        version: 1,
        extent: Extent::all(16),
        last_resort: false,
    };
    let memory = Arc::new(QueryMemoryPool::new(0, 1_000, 1, "--memory", None));
    let received = |request: &proto::QueryRequest| {
        let (_, _, context) = messages::query_from_proto(request, &memory).unwrap();
        context.sampling_rules().map(|rules| rules.settings().clone())
    };
    let settings = SamplingSettings::new(vec!["percent:kept".parse().unwrap()], 50);
    let mut request = messages::query_to_proto(&query, WireSchema::V5, &sampling_context(&settings)).unwrap();
    assert_eq!(received(&request), Some(settings));
    request.sampling = None;
    assert_eq!(received(&request), None);

    // An empty set confirms no weight, and differs from no set.
    for weights in [Vec::new(), vec![4, 16]] {
        let rules = SamplingRules::default().with_confirmed_weights(weights.into_iter().collect());
        let context = QueryContext::unlimited().with_options(PlanOptions {
            sampling: Some(rules.clone()),
            ..PlanOptions::default()
        });
        let request = messages::query_to_proto(&query, WireSchema::V5, &context).unwrap();
        let (_, _, context) = messages::query_from_proto(&request, &memory).unwrap();
        assert_eq!(
            context.sampling_rules().unwrap().confirmed_weights(),
            rules.confirmed_weights()
        );
    }
}

#[test]
fn the_end_of_a_result_has_its_sampling_signs() {
    let sender = QueryContext::unlimited();
    sender.caveats().add_sampling_signs(SamplingSigns::ABOVE_MAX_WEIGHT);
    let weights = TraceStateWeights {
        roots: [4].into(),
        inherited: [4, 16].into(),
    };
    sender.caveats().add_trace_state_weights(weights.clone());
    let mut end = proto::AnswerEnd::default();
    result_frames::write_caveats(sender.caveats(), &mut end);
    // A select node of 0.7.0 would otherwise add warnings.
    assert!(end.reads_sampling_settings && end.reads_matches_overlap);
    let frame = proto::AnswerFrame {
        end: Some(end),
        ..Default::default()
    };
    let receiver = QueryContext::unlimited();
    let mut assembler = ResultAssembler::new(receiver.clone(), Arc::default(), WireSchema::V5);
    assert!(assembler.add(frame).is_ok());
    assert_eq!(receiver.caveats().sampling_signs(), SamplingSigns::ABOVE_MAX_WEIGHT);
    assert_eq!(receiver.caveats().trace_state_weights(), weights);
}

/// Checks that messages are encoded as in earlier releases. Their definitions are compared with the files in
/// `golden/proto` by another test.
#[test]
fn message_encoding_matches_earlier_releases() {
    fn check(name: &str, message: &impl prost::Message) {
        golden::assert_bytes_match("messages.txt", name, &message.encode_to_vec());
    }
    let extent = Extent {
        slots: 1_024,
        ranges: vec![ExtentRange {
            epochs: (Epoch(1), Epoch(u32::MAX)),
            slots: [Slot(7), Slot(900)].into_iter().collect(),
        }],
    };
    let frames = write_frames::frames(sample_write(5), Some((NodeId(3), 4))).unwrap();
    check("write", &frames[0]);
    let pull = SpanPullRequest {
        extent: extent.clone(),
        scope: common_cluster::PullScope::Day(Date(20_000)),
        version: 9,
        accepts_partial: false,
    };
    check("pull", &pull_frames::request_to_proto(&pull));
    let query = NodeQuery {
        plan: QueryPlan::traces_by_id(TenantId::new(1, 2), Vec::new()),
        version: 9,
        extent,
        last_resort: false,
    };
    let context = QueryContext::new(Duration::from_secs(5), 1_000);
    let request = messages::query_to_proto(&query, WireSchema::V5, &context).unwrap();
    let with_fixed_timeout = proto::QueryRequest {
        timeout_micros: 5,
        ..request
    };
    check("query", &with_fixed_timeout);
    for (index, part) in [
        NodeResponsePart::Part(services(2)),
        NodeResponsePart::End { in_sync: true },
    ]
    .into_iter()
    .enumerate()
    {
        check(
            &format!("answer {index}"),
            &result_frames::frames(part, WireSchema::V5).unwrap()[0],
        );
    }
    for (index, error) in write_errors().iter().enumerate() {
        golden::assert_bytes_match(
            "messages.txt",
            &format!("write error {index}"),
            status::from_write_error(error).details(),
        );
    }
    for (index, error) in query_errors().iter().enumerate() {
        golden::assert_bytes_match(
            "messages.txt",
            &format!("query error {index}"),
            status::from_query_error(error).details(),
        );
    }
}

/// Returns every field and RPC in a `.proto` file, prefixed with its enclosing message, enum or service.
fn declarations(file: &str) -> BTreeSet<String> {
    let mut enclosing = Vec::new();
    let mut found = BTreeSet::new();
    for line in file
        .lines()
        .map(|line| line.split("//").next().unwrap_or_default().trim())
    {
        match line.strip_suffix('{') {
            Some(opened) => enclosing.push(opened.trim().to_owned()),
            None if line == "}" => drop(enclosing.pop()),
            None if line.is_empty() || enclosing.is_empty() => {}
            None => drop(found.insert(format!("{}: {line}", enclosing.join(" ")))),
        }
    }
    found
}

/// Nodes of the previous release would misread a field that was removed or has a different number or type.
#[test]
fn proto_files_keep_all_released_declarations() {
    for name in ["storage", "raft"] {
        let read = |folder| {
            let path = format!("{}/../{folder}/{name}.proto", env!("CARGO_MANIFEST_DIR"));
            declarations(&std::fs::read_to_string(path).unwrap())
        };
        let released = read("golden/proto");
        let present = read("proto/vt/v1");
        assert!(released.len() > 20);
        let missing: Vec<_> = released.difference(&present).collect();
        assert!(
            missing.is_empty(),
            "nodes of the last release send and expect these: leave them as they are, and add others: {missing:#?}"
        );
    }
}
