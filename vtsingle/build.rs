//! Warns if the binary is built for a generic x86-64 CPU, which makes it slower. This happens with
//! `cargo install --git`, which ignores the settings in `.cargo/config.toml`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target_cfg = |key: &str| std::env::var(format!("CARGO_CFG_TARGET_{key}")).unwrap_or_default();
    if target_cfg("ARCH") == "x86_64" && !target_cfg("FEATURE").split(',').any(|feature| feature == "avx2") {
        println!(
            "cargo::warning=built for any x86-64 CPU. For all server CPUs since 2013, it is faster with \
             RUSTFLAGS='-Ctarget-cpu=x86-64-v3 -Ctarget-feature=+pclmulqdq'"
        );
    }
}
