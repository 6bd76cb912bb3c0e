//! Exits with a message on a CPU that lacks the instructions that the binary was compiled for. Otherwise the process
//! would die of `SIGILL` without any output. Every binary that links this crate has the check.
//!
//! It is `unsafe` assembly, because the compiler may use these instructions in any function that it generates.

#![allow(unsafe_code)]

const MESSAGE: &[u8] =
    b"vt: this CPU lacks AVX2 or another extension that this build needs (x86-64-v3 and PCLMULQDQ). \
In a virtual machine, select the host's CPU type. Otherwise, build vt without RUSTFLAGS: see docs/start/install.md\n";

/// In ECX of CPUID leaf 1: PCLMULQDQ, FMA, SSE4.2, MOVBE, POPCNT, OSXSAVE, AVX and F16C.
const BASIC_FEATURES: u32 =
    (1 << 1) | (1 << 12) | (1 << 20) | (1 << 22) | (1 << 23) | (1 << 27) | (1 << 28) | (1 << 29);
/// In EBX of CPUID leaf 7: BMI1, AVX2 and BMI2.
const EXTENDED_FEATURES: u32 = (1 << 3) | (1 << 5) | (1 << 8);
/// In ECX of CPUID leaf `0x8000_0001`.
const LZCNT: u32 = 1 << 5;
/// In XCR0: the kernel saves the SSE and AVX registers.
const SAVED_REGISTERS: u32 = (1 << 1) | (1 << 2);

/// The assembly needs a symbol for the bytes themselves.
static MESSAGE_BYTES: [u8; MESSAGE.len()] = match MESSAGE.first_chunk() {
    Some(bytes) => *bytes,
    None => [0; MESSAGE.len()],
};

/// The loader calls the functions in this section before the static constructors of the binary and of its libraries,
/// such as those of RocksDB.
#[used]
#[unsafe(link_section = ".preinit_array")]
static CHECK_AT_STARTUP: extern "C" fn() = exit_if_unsupported;

// SAFETY: it restores RBX, the only callee-saved register that it changes, and reads no memory but the message.
#[unsafe(naked)]
extern "C" fn exit_if_unsupported() {
    std::arch::naked_asm!(
        "push rbx",
        "mov eax, 1",
        "cpuid",
        "not ecx",
        "test ecx, {basic}",
        "jnz 2f",
        // OSXSAVE implies that this instruction and leaf 7 exist.
        "xor ecx, ecx",
        "xgetbv",
        "not eax",
        "test eax, {saved}",
        "jnz 2f",
        "mov eax, 7",
        "xor ecx, ecx",
        "cpuid",
        "not ebx",
        "test ebx, {extended}",
        "jnz 2f",
        "mov eax, 0x80000001",
        "cpuid",
        "test ecx, {lzcnt}",
        "jz 2f",
        "pop rbx",
        "ret",
        "2:",
        // write(2, message, length)
        "mov eax, 1",
        "mov edi, 2",
        "lea rsi, [rip + {message}]",
        "mov edx, {length}",
        "syscall",
        // exit_group(1)
        "mov eax, 231",
        "mov edi, 1",
        "syscall",
        basic = const BASIC_FEATURES,
        saved = const SAVED_REGISTERS,
        extended = const EXTENDED_FEATURES,
        lzcnt = const LZCNT,
        message = sym MESSAGE_BYTES,
        length = const MESSAGE.len(),
    )
}
