//! A cluster on S3, which is a server of the test with made-up credentials.

use super::server::{self, Fault};
use super::*;
use crate::{joined, under_load};
use tokio::runtime::Runtime;

/// Serves the folder of some [`Days`].
pub(super) struct S3 {
    served: server::Server,
    address: String,
    secrets: TempDir,
    _threads: Runtime,
}

impl S3 {
    pub(super) fn over(days: &Days) -> Self {
        let (threads, secrets) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let (served, address) = threads.block_on(server::start(days.bucket.path().into()));
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
            std::fs::write(secrets.path().join(name), "made-up").unwrap();
        }
        Self {
            served,
            address,
            secrets,
            _threads: threads,
        }
    }

    /// Without a cache, so that each query of old days needs the bucket.
    pub(super) fn flags(&self) -> Vec<String> {
        let flags = [
            "url=s3://traces",
            &format!("endpoint={}", self.address),
            &format!("secretsDir={}", self.secrets.path().display()),
            "after=2d",
            "localCopyPeriod=0s",
            "cacheSize=0",
            "timeout=2s",
            "pricePerMillionReads=1000000",
        ];
        flags.map(|flag| format!("--bucket.{flag}")).into()
    }

    pub(super) fn set(&self, fault: Fault) {
        self.served.lock().fault = fault;
    }

    pub(super) fn is_silent(&self) -> bool {
        self.served.lock().fault == Fault::Silent
    }
}

/// Requests and price, as an answer tells them.
fn cost(select: &Client, path: &str) -> Result<Option<(f64, f64)>, String> {
    let answer = ureq::get(select.url(path)).call().map_err(|error| error.to_string())?;
    let number = |name: &str| answer.headers().get(name)?.to_str().ok()?.parse::<f64>().ok();
    Ok(number("x-bucket-requests").zip(number("x-bucket-price")))
}

/// While the bucket hangs, recent days are answered as ever, and no answer about old ones passes for complete.
pub(super) fn assert_only_old_days_fail(days: &Days, s3: &S3, select: &Client) {
    let is_free = |path: &String| ensure(cost(select, path)?.is_none(), path);
    wait(|| days.questions(2).iter().try_for_each(is_free));
    let recent = wait(|| days.answers(select, 2));
    s3.set(Fault::Silent);
    let by_id = format!("/select/jaeger/api/traces/{:032x}", LEAKY_TRACE + 1);
    let rows = "/select/logsql/query?query=*";
    std::thread::scope(|threads| {
        for path in [format!("{by_id}?{WHOLE}"), format!("{rows}&{WHOLE}")] {
            // Rows of the disk may have been sent: then the answer breaks off.
            threads.spawn(move || match select.try_get(&path) {
                Some((status, why)) => assert!(status >= 500 && why.contains("bucket"), "{path}: {status}: {why}"),
                None => assert!(path.starts_with(rows), "{path} has no answer"),
            });
        }
        threads.spawn(|| assert!(select.is_partial(&format!("{rows}&allow_partial_response=1"))));
        assert_eq!(wait(|| days.answers(select, 2)), recent);
    });
    s3.set(Fault::None);
}

#[test]
fn answers_stay_the_same_have_a_price_and_a_bucket_that_hangs_costs_no_recent_day() {
    let (_turn, days, mut layout) = (under_load::turn(), Days::new(), joined::layout());
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let (s3, mut cluster) = (S3::over(&days), layout.start());
    days.send(&cluster.insert[0], &AGES);
    let answers = days.first_answers(&cluster.select[0]);
    // With the flags from the beginning, the old days might have been closed before their spans came.
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&s3.flags());
    }
    days.wait_until_moved(&cluster, &answers);

    let select = &cluster.select[0];
    let by_id = format!("/select/jaeger/api/traces/{:032x}", LEAKY_TRACE + 1);
    wait(|| ensure(cost(select, &by_id)? == Some((1.0, 1.0)), cost(select, &by_id)));
    assert_only_old_days_fail(&days, &s3, select);
    wait(|| days.check(select, &answers));
}
