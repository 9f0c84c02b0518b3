//! Generates the CRD chart, the values tables in the charts' READMEs and the custom resource reference.
//!
//! ```text
//! crates/crd ─► crds/*.yaml ─┬─► charts/dragnet-crds/templates/*.yaml
//!                            └─► docs/reference/crds.md (with conditions and their reasons)
//! charts/*/values.yaml ────────► charts/*/README.md (the part between two markers)
//! ```

mod conditions;
mod crds;
mod reference;
mod values;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::workspace::Workspace;

const CRDS: &str = "crds";
const CHARTS: &[&str] = &["charts/dragnet", "charts/dragnet-crds"];
const TEMPLATES: &str = "charts/dragnet-crds/templates";
const CONDITIONS: &str = "crates/crd/src/conditions.rs";
const REFERENCE: &str = "docs/reference/crds.md";

/// A generated file and its expected contents.
struct GeneratedFile {
    path: PathBuf,
    text: String,
}

/// Rewrites outdated generated files and removes the templates of deleted CRDs.
pub(crate) fn write(root: &Path) -> Result<()> {
    for generated in all(root)? {
        let path = root.join(&generated.path);
        if fs::read_to_string(&path).ok().as_ref() != Some(&generated.text) {
            fs::write(&path, &generated.text)
                .with_context(|| format!("failed to write {}", generated.path.display()))?;
        }
    }
    for path in stale_templates(root)? {
        fs::remove_file(root.join(&path)).with_context(|| format!("failed to remove {}", path.display()))?;
    }
    Ok(())
}

/// Reports outdated generated files and leftover templates, for `tidy`.
pub(crate) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let root = &workspace.workspace_root;
    let stale = all(root)?
        .into_iter()
        .filter(|generated| fs::read_to_string(root.join(&generated.path)).ok().as_ref() != Some(&generated.text));
    let mut problems: Vec<String> =
        stale.map(|generated| format!("{} is out of date; run `cargo xtask fix`", generated.path.display())).collect();
    let stale_templates = stale_templates(root)?;
    problems.extend(
        stale_templates
            .iter()
            .map(|path| format!("{} belongs to a deleted CRD; run `cargo xtask fix`", path.display())),
    );
    Ok(problems)
}

fn all(root: &Path) -> Result<Vec<GeneratedFile>> {
    let crds = crds::read(&root.join(CRDS))?;
    let mut generated = Vec::new();
    for crd in &crds {
        let path = Path::new(TEMPLATES).join(&crd.file_name);
        generated.push(GeneratedFile { path, text: crd.template()? });
    }
    let source = fs::read_to_string(root.join(CONDITIONS)).with_context(|| format!("failed to read {CONDITIONS}"))?;
    let text = reference::page(&crds)? + &conditions::sections(&source)?;
    generated.push(GeneratedFile { path: PathBuf::from(REFERENCE), text });
    for chart in CHARTS {
        let path = Path::new(chart).join("README.md");
        let text = |name: &str| {
            let path = root.join(chart).join(name);
            fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))
        };
        generated
            .push(GeneratedFile { path, text: values::update_readme(&text("README.md")?, &text("values.yaml")?)? });
    }
    Ok(generated)
}

/// Returns the templates that have no CRD, as paths relative to `root`.
fn stale_templates(root: &Path) -> Result<Vec<PathBuf>> {
    let crds = crds::read(&root.join(CRDS))?;
    let known: Vec<String> = crds.into_iter().map(|crd| crd.file_name).collect();
    let mut stale_templates = Vec::new();
    for entry in fs::read_dir(root.join(TEMPLATES)).with_context(|| format!("failed to list {TEMPLATES}"))? {
        let name = entry.with_context(|| format!("failed to list {TEMPLATES}"))?.file_name();
        let name = name.to_string_lossy().into_owned();
        if name.ends_with(".yaml") && !known.contains(&name) {
            stale_templates.push(Path::new(TEMPLATES).join(name));
        }
    }
    stale_templates.sort();
    Ok(stale_templates)
}
