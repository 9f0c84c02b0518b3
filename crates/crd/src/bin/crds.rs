//! `crds [--check] DIR`: writes the CRDs to a directory, or lists those that are out of date.

use std::{env, fs, path::PathBuf, process::ExitCode};

fn main() -> ExitCode {
    let (flags, dirs): (Vec<_>, Vec<_>) = env::args().skip(1).partition(|argument| argument.starts_with("--"));
    let check = match flags.as_slice() {
        [] => false,
        [flag] if flag == "--check" => true,
        _others => return usage_error(),
    };
    let [dir] = dirs.as_slice() else { return usage_error() };
    match run(&PathBuf::from(dir), check) {
        Ok(stale) if stale.is_empty() => ExitCode::SUCCESS,
        Ok(stale) => {
            for path in stale {
                println!("{} is out of date; run `cargo xtask fix`", path.display());
            }
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("crds: {error}");
            ExitCode::FAILURE
        }
    }
}

fn usage_error() -> ExitCode {
    eprintln!("usage: crds [--check] DIR");
    ExitCode::from(64)
}

/// Writes the CRDs and returns an empty list. If `check` is set, writes nothing and returns the files that are out of
/// date.
fn run(dir: &PathBuf, check: bool) -> Result<Vec<PathBuf>, Box<dyn std::error::Error>> {
    if !check {
        fs::create_dir_all(dir)?;
    }
    let mut stale = Vec::new();
    let mut expected = Vec::new();
    for crd in crd::crds() {
        let path = dir.join(format!("{}_{}.yaml", crd.spec.group, crd.spec.names.plural));
        let text = crd::yaml(&crd)?;
        if check && fs::read_to_string(&path).ok().as_ref() != Some(&text) {
            stale.push(path.clone());
        }
        if !check {
            fs::write(&path, text)?;
        }
        expected.push(path);
    }
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "yaml") && !expected.contains(&path) {
            if check {
                stale.push(path);
            } else {
                fs::remove_file(path)?;
            }
        }
    }
    Ok(stale)
}
