//! Terminates the process even if some of its threads never return, such as those blocked on a hung disk. A normal exit
//! would wait for them, because libraries join their threads at exit. Calling `_exit` is `unsafe` only because it is a
//! C function.

/// Terminates the process immediately, without cleanup or notifications. The kernel keeps the remains of the process,
/// with no socket that accepts connections, until the disk responds to the blocked threads.
pub fn exit_immediately(status: i32) -> ! {
    #[cfg(target_os = "linux")]
    #[allow(unsafe_code)]
    // SAFETY: `_exit` takes only an integer, never returns, and runs no code of this process.
    unsafe {
        nix::libc::_exit(status)
    }
    #[cfg(not(target_os = "linux"))]
    std::process::exit(status)
}
