//! `vtsingle` on S3 is killed while it writes there, and its bucket hangs.

use crate::bucket::on_s3::{S3, assert_only_old_days_fail};
use crate::bucket::server::Fault;
use crate::bucket::*;
use tests::process::Options;

const KILLS: usize = 100;

fn options(data: &Path) -> Options {
    Options::default().data_dir(data).flag("--retentionPeriod=40d")
}

#[test]
fn a_hundred_kills_leave_no_object_without_an_owner() {
    let (days, data) = (Days::new(), tempfile::tempdir().unwrap());
    let (s3, mut server) = (S3::over(&days), options(data.path()).start());
    days.send(&server, &AGES);
    let answers = days.first_answers(&server);
    // Enough of them that one is still to be moved at the last kill.
    days.send(&server, &Vec::from_iter(12..38));
    let spans = count(&server).unwrap();
    let with_bucket = || s3.flags().into_iter().fold(options(data.path()), Options::flag);
    // A day is an object and a manifest: after the third of them one day is moved, and the next one begun.
    for puts in [1, 2, 1, 2, 3].into_iter().cycle().take(KILLS) {
        server.kill();
        s3.set(Fault::SilentAfter(puts));
        server.start_again_with(with_bucket());
        wait(|| ensure(s3.is_silent(), "nothing is written"));
    }
    server.kill();
    s3.set(Fault::None);
    server.start_again_with(with_bucket());
    wait(|| days.are_moved(&[&server]));
    wait(|| days.is_swept(&server));
    assert_eq!(count(&server), Ok(spans));
    let of_any_age = |(path, _): &(String, Vec<String>)| path.contains("/operations");
    let found = days.answers(&server, 10).unwrap();
    assert!(
        found
            .iter()
            .zip(&answers)
            .all(|(found, first)| found == first || of_any_age(first))
    );

    assert_only_old_days_fail(&days, &s3, &server);
}
