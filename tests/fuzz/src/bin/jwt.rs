//! Fuzzes the parsing and validation of JWTs.
#![no_main]

#[path = "../../../../common/server/fuzz/jwt.rs"]
mod jwt;

use common_server::access;
use jwt::JwtChecker;
use std::sync::LazyLock;

static CHECKER: LazyLock<JwtChecker> = LazyLock::new(JwtChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    CHECKER.check(data);
});
