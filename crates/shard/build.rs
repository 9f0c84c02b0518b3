//! Compiles the check for wide columns against the headers of the RocksDB that is linked.

use std::{env, path::Path};

const SOURCE: &str = "src/external/wide.cc";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let sources = env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys reports its directory");
    cc::Build::new()
        .cpp(true)
        .std("c++23")
        // These match RocksDB's own build.
        .define("NDEBUG", None)
        .flag("-fno-rtti")
        // librocksdb-sys links the standard library.
        .cpp_link_stdlib(None)
        .warnings(false)
        .include(Path::new(&sources).join("rocksdb/include"))
        .file(SOURCE)
        .compile("wide_columns");
}
