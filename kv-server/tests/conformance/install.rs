//! Installs the client libraries at their pinned versions into the user's cache directory, for reuse across runs.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{program, run};

/// Returns the directory of the client scripts.
pub(crate) fn scripts() -> PathBuf {
    testkit::package_path("tests/conformance/clients")
}

/// Returns a Python interpreter with redis-py, or `None` if Python is not installed.
pub(crate) fn python() -> io::Result<Option<PathBuf>> {
    let Some(python) = program("python3") else { return Ok(None) };
    let requirements = scripts().join("python/requirements.txt");
    let dir = install("python", &[&requirements], |dir| {
        run(Command::new(&python).args(["-m", "venv"]).arg(dir))?;
        let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "-r"];
        run(Command::new(dir.join("bin/python")).args(pip).arg(&requirements))
    })?;
    Ok(Some(dir.join("bin/python")))
}

/// Returns a `node_modules` directory with both Node clients, or `None` if Node is not installed.
pub(crate) fn node_modules() -> io::Result<Option<PathBuf>> {
    let (Some(_node), Some(npm)) = (program("node"), program("npm")) else { return Ok(None) };
    let files = ["package.json", "package-lock.json"].map(|file| scripts().join("node").join(file));
    let dir = install("node", &[&files[0], &files[1]], |dir| {
        fs::create_dir(dir)?;
        for file in &files {
            fs::copy(file, dir.join(file.file_name().expect("the path has a file name")))?;
        }
        run(Command::new(&npm).args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(dir))
    })?;
    Ok(Some(dir.join("node_modules")))
}

/// Returns the binary with the Go clients, or `None` if Go is not installed.
pub(crate) fn go() -> io::Result<Option<PathBuf>> {
    let Some(go) = program("go") else { return Ok(None) };
    let sources = scripts().join("go");
    let files = ["go.mod", "go.sum", "main.go", "goredis.go", "rueidis.go"].map(|file| sources.join(file));
    let files: Vec<&Path> = files.iter().map(PathBuf::as_path).collect();
    let dir = install("go", &files, |dir| {
        fs::create_dir(dir)?;
        // Use the installed Go toolchain instead of downloading one.
        let mut build = Command::new(&go);
        build.args(["build", "-mod=readonly", "-o"]).arg(dir.join("clients")).arg(".");
        run(build.current_dir(&sources).env("GOTOOLCHAIN", "local").env("GOWORK", "off"))
    })?;
    Ok(Some(dir.join("clients")))
}

/// Returns the class path of the Java clients, or `None` if Java or Maven is not installed.
pub(crate) fn java() -> io::Result<Option<OsString>> {
    let (Some(_java), Some(compiler), Some(maven)) = (program("java"), program("javac"), program("mvn")) else {
        return Ok(None);
    };
    let sources = scripts().join("java");
    let names = ["pom.xml", "Clients.java", "Scenario.java", "WithJedis.java", "WithLettuce.java"];
    let files = names.map(|file| sources.join(file));
    let files: Vec<&Path> = files.iter().map(PathBuf::as_path).collect();
    let dir = install("java", &files, |dir| {
        let libraries = dir.join("libraries");
        let mut fetch = Command::new(&maven);
        fetch.args(["--quiet", "--batch-mode", "--file"]).arg(files[0]).arg("dependency:copy-dependencies");
        run(fetch.arg(format!("-DoutputDirectory={}", libraries.display())))?;
        let mut compile = Command::new(&compiler);
        compile.args(["--release", "25", "-classpath"]).arg(libraries.join("*"));
        run(compile.arg("-d").arg(dir.join("classes")).args(&files[1..]))
    })?;
    Ok(Some(env::join_paths([dir.join("classes"), dir.join("libraries/*")]).map_err(io::Error::other)?))
}

/// Returns a cache directory keyed by the contents of `files`, and calls `fill` to create it if it is missing or
/// incomplete. Safe for concurrent test runs.
fn install(name: &str, files: &[&Path], fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    for file in files {
        fs::read(file)?.hash(&mut hasher);
    }
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cache")));
    let cache = cache.ok_or_else(|| io::Error::other("no home directory"))?.join("dragnet/clients");
    fs::create_dir_all(&cache)?;
    let dir = cache.join(format!("{name}-{:016x}", hasher.finish()));
    let lock = File::create(dir.with_extension("lock"))?;
    lock.lock()?; // released when the file is closed
    let complete = dir.join(".complete");
    if !complete.exists() {
        if dir.exists() {
            fs::remove_dir_all(&dir)?; // left by an interrupted installation
        }
        fill(&dir)?;
        File::create(complete)?;
    }
    Ok(dir)
}
