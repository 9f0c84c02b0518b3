//! Links development builds at a fixed address; `dragnet/build.rs` explains why.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if cfg!(target_os = "linux") && std::env::var("PROFILE").as_deref() == Ok("debug") {
        println!("cargo::rustc-link-arg=-no-pie");
    }
}
