//! The table in `docs/reference/flags.md` is the one that the flags' definitions make. `UPDATE_FLAGS=1` writes it anew.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a helper of tests")]

use common::config::{FLAGS_OF_SERVERS, FlagTable, flag_names};
use std::collections::BTreeSet;
use vtinsert::node::InsertNodeConfig;
use vtselect::node::SelectNodeConfig;
use vtsingle::SingleConfig;
use vtstorage::node::StorageNodeConfig;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md");
const BEGIN: &str = "<!-- generated, see vtsingle/tests/flags.rs -->\n\n";

#[test]
fn the_page_lists_the_flags_of_each_program() {
    let table = FlagTable::default()
        .with::<SingleConfig>(vtsingle::command())
        .with::<StorageNodeConfig>(vtstorage::node::command())
        .with::<InsertNodeConfig>(vtinsert::node::command())
        .with::<SelectNodeConfig>(vtselect::node::command());
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, _) = page.split_once(BEGIN).expect("the mark before the table");
    let wanted = format!("{before}{BEGIN}{}", table.markdown());
    if std::env::var_os("UPDATE_FLAGS").is_some() {
        std::fs::write(PAGE, wanted).unwrap();
    } else {
        assert_eq!(page, wanted, "run: UPDATE_FLAGS=1 cargo test -p vtsingle --test flags");
    }
}

#[test]
fn all_programs_know_the_flags_of_the_others() {
    const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../common/src/config/flags_of_servers.txt");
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
            FLAGS_OF_SERVERS, list,
            "run: UPDATE_FLAGS=1 cargo test -p vtsingle --test flags"
        );
    }
}
