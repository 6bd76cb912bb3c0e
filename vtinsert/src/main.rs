//! A binary that is always `vtinsert`, for `cargo build` and `cargo install`. In packages, that name is a link to
//! the binary of `vtsingle`.

use std::process::ExitCode;

fn main() -> ExitCode {
    common_base::version::set_commit(common_base::build_commit!());
    vtinsert::node::main(common_allocator::release_free_pages)
}
