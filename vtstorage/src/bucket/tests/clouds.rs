//! The clients of the clouds against a server of the test. Each has made-up credentials and that server's address: without
//! credentials it would ask the machine's cloud for some.

use super::flags::{config, refusal};
use super::runs::run_of_objects;
use super::server::{self, Fault, Server};
use super::*;
use common::query::{
    CatalogueQuery, Column, Filter, Order, Predicate, Projection, RowOrder, RowsQuery, Shape, TextMatch,
};

const S3_KEYS: &[(&str, &str)] = &[("AWS_ACCESS_KEY_ID", "made-up\n"), ("AWS_SECRET_ACCESS_KEY", "made up")];

struct Cloud {
    world: World,
    server: Server,
    flags: Vec<String>,
}

impl Cloud {
    async fn new(url: &str, secrets: &[(&str, &str)]) -> Self {
        let world = World::new();
        let (server, address) = server::start(world.path("bucket")).await;
        std::fs::create_dir_all(world.path("secrets/..data")).unwrap();
        for (name, value) in secrets {
            std::fs::write(world.path("secrets").join(name), value).unwrap();
        }
        let flags = vec![
            format!("--bucket.url={url}"),
            format!("--bucket.endpoint={address}"),
            format!("--bucket.secretsDir={}", world.path("secrets").display()),
        ];
        Self { world, server, flags }
    }

    async fn s3() -> Self {
        Self::new("s3://traces/of/vt", S3_KEYS).await
    }

    fn flags(&self) -> Vec<&str> {
        self.flags.iter().map(String::as_str).collect()
    }

    fn open(&self, more: &[&str]) -> Bucket {
        self.world.open(&config(&[&self.flags()[..], more].concat()))
    }

    /// So many days up to today in the bucket, of 40 spans each, with their indexes on the disk.
    async fn days(&self, days: u32) -> Vec<Run> {
        let (bucket, mut runs) = (self.open(&[]), Vec::new());
        let spans = (0..days).flat_map(|ago| spans_on(TODAY - ago, u64::from(ago) * 40, 40));
        self.world.store(TenantId(0), "shop", spans).await;
        for ago in 0..days {
            runs.push(self.world.write(&bucket, TODAY - ago, 1).await);
        }
        bucket.keep(&runs, &runs).await.unwrap();
        self.requests();
        runs
    }

    /// Since the last call.
    fn requests(&self) -> usize {
        std::mem::take(&mut self.server.lock().requests)
    }
}

fn search(number: &str) -> Plan {
    Plan {
        filter: Filter::Test(
            Column::span("number"),
            Predicate::Text(TextMatch::Equals(number.into())),
        ),
        shape: Shape::Search {
            limit: 20,
            order: Order::Newest,
        },
        ..all_spans()
    }
}

#[tokio::test]
async fn ninety_days_take_few_requests() {
    let cloud = Cloud::s3().await;
    let (runs, world) = (cloud.days(90).await, &cloud.world);
    let bucket = cloud.open(&[]);
    for (trace, spans, requests) in [(0, 4, 1), (899, 4, 1), (899, 4, 0), (900, 0, 0)] {
        assert_eq!(world.count(&bucket, &runs, by_id(trace)).await.unwrap(), spans);
        assert_eq!(cloud.requests(), requests, "trace {trace}");
    }
    for question in [CatalogueQuery::Services, CatalogueQuery::AttributeNames] {
        let plan = Plan::catalogue(TenantId(0), question);
        assert_ne!(
            world.ask(&bucket, &runs, plan.clone()).await.unwrap(),
            Answer::empty_for(&plan)
        );
    }
    assert_eq!(cloud.requests(), 0);

    // A block for each day, and none twice: not even where the cache has room for none.
    let uncached = cloud.open(&["--bucket.cacheSize=0"]);
    assert_eq!(world.count(&uncached, &runs, all_spans()).await.unwrap(), 3_600);
    assert_eq!(cloud.requests(), 90);
    let bucket = cloud.open(&[]);
    assert_eq!(world.count(&bucket, &runs, all_spans()).await.unwrap(), 3_600);
    assert_eq!(world.count(&bucket, &runs, search("1234")).await.unwrap(), 4);
    assert_eq!(cloud.requests(), 90);

    let limited = cloud.open(&["--bucket.maxRequestsPerQuery=50", "--bucket.pricePerMillionReads=1000"]);
    let refused = world.count(&limited, &runs, all_spans()).await.unwrap_err();
    assert!(
        matches!(&refused, QueryError::Invalid(why) if why.contains("50 requests to the bucket, which cost 0.0500"))
    );
    assert!(cloud.requests() <= 50);

    // A node without copies of the indexes gives the same answer, by an index of each day.
    let bucket = cloud.open(&[]);
    bucket.keep(&runs, &[]).await.unwrap();
    cloud.requests();
    for (trace, requests) in [(450, 90 + 1), (460, 1)] {
        assert_eq!(world.count(&bucket, &runs, by_id(trace)).await.unwrap(), 4);
        assert_eq!(cloud.requests(), requests);
    }
}

#[tokio::test]
async fn a_scan_reads_the_columns_that_it_uses_and_the_next_one_nothing() {
    const BLOCKS: u64 = 24;
    const ROWS: u64 = 600;
    let cloud = Cloud::s3().await;
    let open = || Bucket {
        sizes: Sizes {
            gap: 1 << 10,
            whole_ahead: 0,
            ..Sizes::default()
        },
        ..cloud.open(&[])
    };
    let (bucket, world) = (open(), &cloud.world);
    let runs = [run_of_objects(&bucket, 2, BLOCKS / 2, ROWS).await];
    bucket.keep(&runs, &runs).await.unwrap();
    let bytes_read = || std::mem::take(&mut cloud.server.lock().bytes_read) as u64;
    let column = |key: &str| Plan {
        shape: Shape::Rows(RowsQuery {
            projection: Projection::Columns(vec![Column::span(key)]),
            order: RowOrder::Any,
            limit: None,
        }),
        ..all_spans()
    };
    let (spans, mut read) = ((BLOCKS * ROWS) as usize, Vec::new());
    bytes_read();
    for plan in [column("number"), column("number"), all_spans(), all_spans()] {
        assert_eq!(world.count(&bucket, &runs, plan).await.unwrap(), spans);
        read.push(bytes_read());
    }
    // Each thread of a large machine begins with a whole block.
    let whole = std::thread::available_parallelism().unwrap().get() as u64;
    assert!(
        read[0] < runs[0].bytes * (BLOCKS / 2 + whole) / BLOCKS,
        "{read:?} of {runs:?}"
    );
    assert!(read[1] == 0 && read[3] == 0, "{read:?}");

    // A search that finds its trace late needs other columns of that block, and then all of them.
    assert_eq!(world.count(&open(), &runs, search("77")).await.unwrap(), 1);
}

#[tokio::test]
async fn a_bucket_that_fails_gives_errors_and_then_answers_again() {
    let cloud = Cloud::s3().await;
    let (runs, world) = (cloud.days(2).await, &cloud.world);
    let (patient, hasty) = (
        cloud.open(&[]),
        cloud.open(&["--bucket.timeout=50ms", "--bucket.retryPeriod=0"]),
    );
    for (bucket, fault, text) in [
        (&patient, Fault::Forbidden, "in the bucket: status 403"),
        (&patient, Fault::Short, "in the bucket"),
        (&hasty, Fault::Busy(usize::MAX), "cannot read"),
        (&hasty, Fault::Silent, "in the bucket: the request timed out"),
    ] {
        cloud.server.lock().fault = fault;
        for plan in [by_id(3), all_spans(), search("5")] {
            let error = world.count(bucket, &runs[..1], plan).await.unwrap_err();
            let is_told = |why: &str| why.contains(text) && !why.contains("operator");
            assert!(
                matches!(&error, QueryError::Storage(why) if is_told(why)),
                "{fault:?}: {error}"
            );
        }
        assert_eq!(
            world.count(bucket, &runs, by_id(999)).await.unwrap(),
            0,
            "it needs no request"
        );
    }
    let unwritten = hasty.write(&world.engine, TODAY, Extent::all(SLOTS), &writer(2)).await;
    assert!(unwritten.unwrap_err().to_string().contains("--bucket.timeout"));
    cloud.server.lock().fault = Fault::Busy(1);
    assert_eq!(world.count(&patient, &runs, all_spans()).await.unwrap(), 80);
    world.files("bucket").iter().try_for_each(std::fs::remove_file).unwrap();
    let lost = world.count(&cloud.open(&[]), &runs, all_spans()).await.unwrap_err();
    assert!(lost.to_string().contains("has no object"), "{lost}");
}

/// The HTTP client gives up after this many responses with status 503.
const QUICK_ATTEMPTS: usize = 4;

#[tokio::test]
async fn transfers_and_queries_outlast_a_busy_bucket_and_health_checks_do_not() {
    let cloud = Cloud::s3().await;
    let (runs, bucket) = (cloud.days(1).await, cloud.open(&[]));
    let make_busy = || cloud.server.lock().fault = Fault::Busy(QUICK_ATTEMPTS);
    make_busy();
    cloud.world.write(&bucket, TODAY, 2).await;
    make_busy();
    assert_eq!(cloud.world.count(&bucket, &runs, by_id(3)).await.unwrap(), 4);
    make_busy();
    let error = bucket.get_versioned("note").await.unwrap_err();
    assert!(error.public_message().contains("status 503"), "{error}");
}

#[tokio::test]
async fn a_transfer_that_retries_is_reported_and_ends_with_its_caller() {
    let cloud = Cloud::s3().await;
    cloud.days(1).await;
    let bucket = cloud.open(&["--bucket.retryPeriod=1h"]);
    cloud.server.lock().fault = Fault::Busy(usize::MAX);
    let until = async |is_reported: bool| {
        let changed = async {
            while bucket.failure().is_some_and(|failure| failure.contains("status 503")) != is_reported {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(120), changed)
            .await
            .unwrap();
    };
    tokio::select! {
        run = cloud.world.write(&bucket, TODAY, 2) => panic!("{run:?}"),
        () = until(true) => {}
    }
    until(false).await;
}

#[tokio::test]
async fn a_connection_error_names_its_cause() {
    let mut cloud = Cloud::s3().await;
    cloud.flags[1] = cloud.flags[1].replace("http://", "https://");
    let error = cloud.open(&[]).get_versioned("note").await.unwrap_err();
    assert!(
        error.is_transient() && error.to_string().contains("corrupt message"),
        "{error}"
    );

    // The port stays bound, so nobody else can listen on it.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    cloud.flags[1] = format!("--bucket.endpoint=http://{}", closed.local_addr().unwrap());
    let error = cloud.open(&[]).get_versioned("note").await.unwrap_err();
    assert!(error.to_string().contains("Connection refused"), "{error}");
}

#[tokio::test]
async fn days_in_s3_are_settled_adopted_and_deleted_under_the_prefix() {
    let cloud = Cloud::s3().await;
    let (runs, bucket) = (cloud.days(2).await, cloud.open(&["--bucket.region=north-7"]));
    cloud.world.write(&bucket, TODAY, 1).await;
    assert_eq!(bucket.settle(&writer(1), TODAY, &runs[..1], &[]).await.unwrap(), 2);
    assert_eq!(bucket.owners().await.unwrap(), [OWNER]);
    assert_eq!(bucket.days(OWNER).await.unwrap(), [TODAY - 1, TODAY]);
    assert_eq!(bucket.recorded_runs(OWNER, TODAY).await.unwrap().unwrap(), runs[..1]);
    assert!(bucket.get_versioned("marker").await.unwrap().is_none());
    bucket.delete_day(&writer(9), TODAY).await.unwrap();
    let served = cloud.server.lock();
    let manifest = format!("of/vt/{}", runs[1].manifest);
    assert!(served.names().len() == 2 && served.names().contains(&manifest));
    assert!(served.authorization.contains("Credential=made-up/") && served.authorization.contains("/north-7/s3/"));
}

#[tokio::test]
async fn gcs_and_azure_are_written_and_read() {
    let key = "{\n\"private_key\": \"\", \"private_key_id\": \"\", \"client_email\": \"\", \"disable_oauth\": true\n}";
    let azure = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "madeup"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "bWFkZSB1cA=="),
    ];
    for (url, secrets) in [
        ("gs://traces", &[("GOOGLE_SERVICE_ACCOUNT_KEY", key)][..]),
        ("az://traces/", &azure[..]),
    ] {
        let cloud = Cloud::new(url, secrets).await;
        let runs = cloud.days(1).await;
        assert_eq!(cloud.world.count(&cloud.open(&[]), &runs, by_id(3)).await.unwrap(), 4);
        let served = cloud.server.lock();
        assert!(served.names().contains(&runs[0].manifest), "{url}");
        assert_eq!(
            served.authorization.starts_with("SharedKey madeup:"),
            url.starts_with("az")
        );
    }
}

#[tokio::test]
async fn secrets_that_are_of_no_use_are_refused_without_a_request() {
    let with = |more| [S3_KEYS, &[more]].concat();
    for (secrets, text) in [
        (S3_KEYS[..1].to_vec(), "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        (
            with(("AWS_SESION_TOKEN", "token")),
            "\"AWS_SESION_TOKEN\", which is not a setting",
        ),
        (with(("AWS_SESSION_TOKEN", "two\nlines")), "one line"),
    ] {
        let cloud = Cloud::new("s3://traces", &secrets).await;
        assert!(refusal(&cloud.flags()).contains(text), "{}", refusal(&cloud.flags()));
        assert_eq!(cloud.requests(), 0);
    }
}
