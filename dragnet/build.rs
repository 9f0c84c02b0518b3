//! Links libstdc++ statically, and avoids symbols that are too new for RHEL 9, the oldest supported system.

use std::{
    env, fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

const OLD_GLIBC: &str = "src/old_glibc.c";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={OLD_GLIBC}");
    let profile = env::var("PROFILE").expect("Cargo sets PROFILE");
    println!("cargo::rustc-env=DRAGNET_BUILD_PROFILE={profile}"); // the demo qualifies the speeds of a debug build
    if profile == "debug" {
        // Relocating a large unoptimized program takes 40 ms, and the tests start thousands of them.
        println!("cargo::rustc-link-arg=-no-pie");
    }
    let Some(archive) = find_archive() else {
        println!("cargo::warning=libstdc++.a was not found, so the program will need libstdc++.so.6 at run time");
        return Ok(());
    };
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    // Otherwise the linker may take the half-precision float conversions from libgcc_s, which has them only since GCC 12.
    println!("cargo::rustc-link-lib=static:-bundle=gcc");
    link_archive(&archive, &out)?;
    link_old_glibc(&out)
}

fn find_archive() -> Option<PathBuf> {
    let output = compiler("CXX", "c++").arg("-print-file-name=libstdc++.a").output().ok()?;
    // The compiler prints the bare name if it has no such file.
    Some(PathBuf::from(String::from_utf8(output.stdout).ok()?.trim_end())).filter(|path| path.is_absolute())
}

/// Links libstdc++ statically, by putting `archive` early in the linker's search path. RocksDB's crate passes
/// `-lstdc++`, which resolves to the first copy found, whether static or shared.
fn link_archive(archive: &Path, out: &Path) -> io::Result<()> {
    let link = out.join("libstdc++.a");
    if link.is_symlink() {
        fs::remove_file(&link)?;
    }
    symlink(archive, link)?;
    println!("cargo::rerun-if-changed={}", archive.display());
    println!("cargo::rustc-link-search=native={}", out.display());
    Ok(())
}

fn link_old_glibc(out: &Path) -> io::Result<()> {
    let object = out.join("old_glibc.o");
    if !compiler("CC", "cc").args(["-c", "-O2", "-fPIC", OLD_GLIBC, "-o"]).arg(&object).status()?.success() {
        return Err(io::Error::other(format!("failed to compile {OLD_GLIBC}")));
    }
    println!("cargo::rustc-link-arg-bins={}", object.display());
    Ok(())
}

/// Returns the compiler command given by an environment variable. The command may start with a wrapper, as in
/// `ccache g++`.
fn compiler(variable: &str, default: &str) -> Command {
    println!("cargo::rerun-if-env-changed={variable}");
    let value = env::var(variable).unwrap_or_default();
    let mut words = value.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or(default));
    command.args(words);
    command
}
