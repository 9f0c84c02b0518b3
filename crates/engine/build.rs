//! Links the C libraries behind libyara's `magic` and `cuckoo` modules statically, and reads libyara's version.
//!
//! `yara-sys` asks the linker for `-lmagic` and `-ljansson`, which would select the shared libraries. This script
//! copies the static archives into a directory that is searched first, so the programs gain no run-time dependency.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

/// The oldest libyara whose behaviour the prefilter is tested against.
const MIN_VERSION: [u32; 3] = [4, 5, 5];
/// Where distributions install libmagic's compiled database.
const MAGIC_DATABASES: [&str; 2] = ["/usr/share/misc/magic.mgc", "/usr/share/file/magic.mgc"];

type Result<T> = std::result::Result<T, String>;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("error: {message}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let out = PathBuf::from(variable("OUT_DIR")?);
    export_version(&libyara_headers()?)?;
    link_archives(&out)?;
    write_magic_database(&out)
}

fn variable(name: &str) -> Result<String> {
    println!("cargo:rerun-if-env-changed={name}");
    env::var(name).map_err(|_| format!("{name} is not set; see docs/operations/system-libyara.md"))
}

/// Returns the include directory of the libyara that is linked.
fn libyara_headers() -> Result<PathBuf> {
    match (cfg!(feature = "bundled-libyara"), cfg!(feature = "system-libyara")) {
        (true, false) => Ok(variable("DEP_YARA_INCLUDE")?.into()),
        (false, true) => {
            watch(&Path::new(&variable("YARA_LIBRARY_PATH")?).join("libyara.a"));
            // A static archive does not name the libraries that it needs.
            println!("cargo:rustc-link-lib=crypto");
            let headers = PathBuf::from(variable("YARA_INCLUDE_DIR")?);
            watch(&headers.join("yara/libyara.h"));
            Ok(headers)
        }
        (true, true) => Err("the feature system-libyara needs --no-default-features".to_owned()),
        (false, false) => Err("--no-default-features needs the feature system-libyara".to_owned()),
    }
}

/// Exports the libyara version from its headers, because libyara has no function that returns it. The library is linked
/// statically, so the version at run time is the same.
fn export_version(headers: &Path) -> Result<()> {
    let path = headers.join("yara/libyara.h");
    let header = fs::read_to_string(&path).map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    let number = |part: &str| {
        let name = format!("#define YR_{part}_VERSION");
        let value = header.lines().find_map(|line| line.strip_prefix(&name)?.trim().parse::<u32>().ok());
        value.ok_or_else(|| format!("{} has no `{name}`", path.display()))
    };
    let version = [number("MAJOR")?, number("MINOR")?, number("MICRO")?];
    let dotted = |version: [u32; 3]| version.map(|number| number.to_string()).join(".");
    if version < MIN_VERSION {
        let (found, needed) = (dotted(version), dotted(MIN_VERSION));
        return Err(format!("{} is from libyara {found}; Dragnet needs {needed} or newer", path.display()));
    }
    println!("cargo:rustc-env=DRAGNET_LIBYARA_VERSION={}", dotted(version));
    Ok(())
}

fn link_archives(out: &Path) -> Result<()> {
    // For libmagic, this list includes the decompression libraries that the distribution built it with.
    let flags = output(Command::new("pkg-config").args(["--static", "--libs-only-l", "libmagic", "jansson"]))?;
    for name in flags.split_whitespace().filter_map(|flag| flag.strip_prefix("-l")) {
        // These are part of glibc.
        if ["m", "pthread"].contains(&name) {
            continue;
        }
        let file = format!("lib{name}.a");
        let found = PathBuf::from(output(tool("CC", "cc").arg(format!("-print-file-name={file}")))?.trim());
        fs::copy(&found, out.join(&file))
            .map_err(|error| format!("failed to copy {file}: {error}; run tools/setup.sh build"))?;
        watch(&found);
        println!("cargo:rustc-link-lib=static:-bundle={name}");
    }
    let changes = [
        // src/magic.rs defines the replacements.
        "--redefine-sym=magic_buffer=original_magic_buffer",
        "--redefine-sym=magic_load=original_magic_load",
        // libyara defines these too, which is an error in some link orders.
        "--weaken-symbol=strlcpy",
        "--weaken-symbol=strlcat",
    ];
    output(tool("OBJCOPY", "objcopy").args(changes).arg(out.join("libmagic.a")))?;
    println!("cargo:rustc-link-search=native={}", out.display());
    Ok(())
}

/// Writes the copy of libmagic's database that src/magic.rs embeds. The file holds an XOR key, followed by the database
/// encoded with that key.
fn write_magic_database(out: &Path) -> Result<()> {
    let installed = || MAGIC_DATABASES.into_iter().map(PathBuf::from).find(|path| path.exists());
    let path = variable("DRAGNET_MAGIC_DATABASE").ok().map(PathBuf::from).or_else(installed);
    let path = path.ok_or("libmagic's database was not found; set DRAGNET_MAGIC_DATABASE to the path of magic.mgc")?;
    watch(&path);
    let database = fs::read(&path).map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    // With a key of one byte, YARA's `xor` modifier would still find the signatures.
    let key = [0x91, 0x3a, 0xc7, 0x5e, 0xe3, 0x28, 0xb4, 0x6d];
    let masked = database.iter().zip(key.iter().cycle()).map(|(byte, key)| byte ^ key);
    let file: Vec<u8> = key.into_iter().chain(masked).collect();
    fs::write(out.join("magic.masked"), file).map_err(|error| format!("failed to write the database: {error}"))
}

/// Returns the command in the environment variable `name`, which may start with a wrapper such as `ccache`.
fn tool(name: &str, default: &str) -> Command {
    let value = variable(name).unwrap_or_default();
    let mut words = value.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or(default));
    command.args(words);
    command
}

fn watch(path: &Path) {
    println!("cargo:rerun-if-changed={}", path.display());
}

fn output(command: &mut Command) -> Result<String> {
    let failed = |command: &Command, cause: &str| format!("{command:?} failed: {cause}; run tools/setup.sh build");
    let output = command.output().map_err(|error| failed(command, &error.to_string()))?;
    if !output.status.success() {
        return Err(failed(command, String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
