//! Checks that the table in `docs/reference/flags.md` matches the flag definitions. `UPDATE_FLAGS=1` regenerates it.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a helper of tests")]

use common_base::config::{FlagTable, SERVER_FLAGS, flag_names};
use std::collections::BTreeSet;
use vtinsert::node::InsertNodeConfig;
use vtselect::node::SelectNodeConfig;
use vtsingle::SingleConfig;
use vtstorage::node::StorageNodeConfig;

const FLAGS_PAGE_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md");
const TABLE_MARKER: &str = "<!-- generated, see vtsingle/tests/flags.rs -->\n\n";

#[test]
fn reference_page_lists_the_flags_of_each_binary() {
    let table = FlagTable::default()
        .with::<SingleConfig>(vtsingle::command())
        .with::<StorageNodeConfig>(vtstorage::node::command())
        .with::<InsertNodeConfig>(vtinsert::node::command())
        .with::<SelectNodeConfig>(vtselect::node::command());
    let page = std::fs::read_to_string(FLAGS_PAGE_PATH).unwrap();
    let (before, _) = page.split_once(TABLE_MARKER).expect("the marker before the table");
    let expected = format!("{before}{TABLE_MARKER}{}", table.markdown());
    if std::env::var_os("UPDATE_FLAGS").is_some() {
        std::fs::write(FLAGS_PAGE_PATH, expected).unwrap();
    } else {
        assert_eq!(
            page, expected,
            "run: UPDATE_FLAGS=1 cargo test --workspace --test flags"
        );
    }
}

#[test]
fn shared_flag_list_covers_all_servers() {
    const FILE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../common/base/src/config/flags_of_servers.txt"
    );
    let single = flag_names::<SingleConfig>(vtsingle::command());
    let insert = flag_names::<InsertNodeConfig>(vtinsert::node::command());
    let select = flag_names::<SelectNodeConfig>(vtselect::node::command());
    let storage = flag_names::<StorageNodeConfig>(vtstorage::node::command());
    let names: BTreeSet<String> = [single, insert, select, storage].into_iter().flatten().collect();
    let list: String = names.into_iter().map(|name| name + "\n").collect();
    if std::env::var_os("UPDATE_FLAGS").is_some() {
        std::fs::write(FILE, list).unwrap();
    } else {
        assert_eq!(
            SERVER_FLAGS, list,
            "run: UPDATE_FLAGS=1 cargo test --workspace --test flags"
        );
    }
}
