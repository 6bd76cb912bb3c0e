//! The binary that contains all four servers. Its name selects one: see [`Server`].

use std::process::ExitCode;
use vtsingle::Server;

fn main() -> ExitCode {
    common_base::version::set_commit(common_base::build_commit!());
    let server_main = match Server::for_this_process() {
        Server::Single => vtsingle::main,
        Server::Storage => vtstorage::node::main,
        Server::Insert => vtinsert::node::main,
        Server::Select => vtselect::node::main,
    };
    server_main(common_allocator::release_free_pages)
}
