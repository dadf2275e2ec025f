//! Aligns the program's segments so that Linux can map its code in huge pages. See `src/code_pages.rs`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system == "linux") {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,max-page-size=0x200000");
    }
}
