//! Checks that every dependency may be shipped in an Apache-2.0 product.
//!
//! Each package's SPDX expression must be satisfiable with accepted licences. Only the declared licence is checked, and
//! a package may bundle code under other licences, such as C sources. `NOTICE` lists the known cases of such code.

mod expression;

use anyhow::{Result, ensure};

use crate::licences::expression::Expression;
use crate::workspace::{Package, Workspace};

/// Licences that allow linking a dependency into Apache-2.0 binaries. All are permissive except MPL-2.0, whose copyleft
/// applies only to its own files.
const ACCEPTED: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "CC0-1.0",
    "CDLA-Permissive-2.0",
    "ISC",
    "MIT",
    "MIT-0",
    "MPL-2.0",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
    "bzip2-1.0.6",
];

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let problems: Vec<String> = workspace.packages.iter().filter_map(problem_with).collect();
    for problem in &problems {
        eprintln!("{problem}");
    }
    ensure!(
        problems.is_empty(),
        "{} of {} packages have an unacceptable licence",
        problems.len(),
        workspace.packages.len()
    );
    eprintln!("all {} packages have an accepted licence", workspace.packages.len());
    Ok(())
}

fn problem_with(package: &Package) -> Option<String> {
    let Package { name, version, .. } = package;
    let Some(licence) = &package.license else {
        return Some(format!("{name} {version} declares no licence"));
    };
    match licence.parse::<Expression>() {
        Err(error) => Some(format!("{name} {version}: failed to parse its licence {licence:?}: {error}")),
        Ok(expression) if expression.is_satisfied_by(&|one| ACCEPTED.contains(&one)) => None,
        Ok(_not_satisfied) => Some(format!("{name} {version} is under {licence:?}, which is not accepted")),
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};
    use std::process::Command;

    use super::*;

    #[test]
    fn a_permissive_package_passes() {
        assert_eq!(problem_with(&package(Some("MIT OR GPL-3.0-only"))), None);
    }

    #[test]
    fn a_copyleft_package_is_named_with_its_licence() {
        let problem = problem_with(&package(Some("GPL-3.0-only"))).unwrap();
        assert!(problem.contains("left-pad 1.0.0") && problem.contains("GPL-3.0-only"), "{problem}");
    }

    #[test]
    fn a_package_without_a_licence_is_refused() {
        assert!(problem_with(&package(None)).unwrap().contains("declares no licence"));
    }

    #[test]
    fn an_unreadable_licence_is_refused() {
        assert!(problem_with(&package(Some("MIT OR"))).unwrap().contains("failed to parse"));
    }

    /// The image includes files from Debian packages on the build machine. The SBOM must list those packages too.
    #[test]
    fn the_bill_of_materials_has_crates_and_debian_packages() {
        let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("..");
        let output = Command::new("bash").arg(root.join("tools/sbom.sh")).arg("/usr/bin/dpkg").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let bill: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let components = bill["components"].as_array().unwrap();
        let has = |purl: &str| components.iter().any(|it| it["purl"].as_str().unwrap().starts_with(purl));
        assert!(has("pkg:cargo/openraft@"));
        assert!(has("pkg:deb/debian/dpkg@") || !Path::new("/usr/bin/dpkg").exists());
    }

    fn package(license: Option<&str>) -> Package {
        Package {
            name: "left-pad".to_owned(),
            version: "1.0.0".to_owned(),
            source: Some("registry".to_owned()),
            license: license.map(str::to_owned),
            manifest_path: PathBuf::from("left-pad/Cargo.toml"),
            dependencies: Vec::new(),
            targets: Vec::new(),
        }
    }
}
