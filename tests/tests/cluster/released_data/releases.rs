//! The recorded releases. Each gets its own tests, so that they run in parallel.

use super::released_dir;
use std::collections::BTreeSet;

/// The folders in `tests/released`, oldest first.
pub(crate) const FOLDERS: [&str; 7] = [
    "3e252c0", "8dc40d5c", "f98425a6", "5fe604ee", "ba235f1a", "efdfd6df", "b8b66cee",
];

/// The commit of the last release, which is also the name of its folder.
pub(crate) const LAST_RELEASE: &str = FOLDERS[FOLDERS.len() - 1];
pub(crate) const LAST_VERSION: &str = "0.7.0";

/// Defines a test named `CHECK::VERSION` for the given release and each later one. It calls the function `CHECK` with
/// the release's folder.
macro_rules! test_releases_since {
    ($version:ident, $check:ident) => {
        mod $check {
            use crate::released_data::test_releases_since;

            test_releases_since!(@from $version, $check);
        }
    };
    (@from v0_1_0, $check:ident) => {
        test_releases_since!(@test v0_1_0, 0, $check);
        test_releases_since!(@test v0_2_0, 1, $check);
        test_releases_since!(@from v0_3_0, $check);
    };
    (@from v0_3_0, $check:ident) => {
        test_releases_since!(@test v0_3_0, 2, $check);
        test_releases_since!(@from v0_4_0, $check);
    };
    (@from v0_4_0, $check:ident) => {
        test_releases_since!(@test v0_4_0, 3, $check);
        test_releases_since!(@from v0_5_0, $check);
    };
    (@from v0_5_0, $check:ident) => {
        test_releases_since!(@test v0_5_0, 4, $check);
        test_releases_since!(@from v0_6_0, $check);
    };
    (@from v0_6_0, $check:ident) => {
        test_releases_since!(@test v0_6_0, 5, $check);
        test_releases_since!(@from v0_7_0, $check);
    };
    (@from v0_7_0, $check:ident) => {
        test_releases_since!(@test v0_7_0, 6, $check);
    };
    (@test $version:ident, $index:literal, $check:ident) => {
        #[test]
        fn $version() {
            let folder = crate::released_data::releases::FOLDERS[$index];
            super::$check(&crate::released_data::released_dir().join(folder));
        }
    };
}
pub(crate) use test_releases_since;

#[test]
fn every_recorded_release_is_listed() {
    let entries = std::fs::read_dir(released_dir()).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let recorded: BTreeSet<_> = paths.filter(|path| path.is_dir()).collect();
    let listed = BTreeSet::from(FOLDERS.map(|folder| released_dir().join(folder)));
    assert_eq!(recorded, listed, "update `FOLDERS` and `test_releases_since`");
}
