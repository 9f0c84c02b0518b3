//! Reads CRD files and converts them to Helm templates. The CRDs stay in the cluster when the chart is uninstalled.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// A CRD file in `crds/`.
pub(super) struct Crd {
    /// File name of both the CRD and its template, such as `dragnet.dev_corpora.yaml`.
    pub(super) file_name: String,
    /// Name of the CRD, such as `corpora.dragnet.dev`.
    name: String,
    pub(super) content: Value,
    /// The file's text from the `spec:` line to the end.
    spec: String,
}

/// Reads all YAML files in `dir`, sorted by name.
pub(super) fn read(dir: &Path) -> Result<Vec<Crd>> {
    let entries = fs::read_dir(dir).with_context(|| format!("failed to list {}", dir.display()))?;
    let mut paths = Vec::new();
    for entry in entries {
        paths.push(entry.with_context(|| format!("failed to list {}", dir.display()))?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "yaml"));
    paths.sort();
    let mut crds = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        crds.push(Crd::parse(&name, &text).with_context(|| format!("{} is not a valid CRD", path.display()))?);
    }
    Ok(crds)
}

impl Crd {
    fn parse(file_name: &str, text: &str) -> Result<Self> {
        let content: Value = yaml_serde::from_str(text).context("invalid YAML")?;
        ensure!(content["kind"] == "CustomResourceDefinition", "its kind is {}", content["kind"]);
        let name = content["metadata"]["name"].as_str().context("it has no name")?.to_owned();
        let (_head, spec) = text.split_once("\nspec:\n").context("it has no line `spec:`")?;
        Ok(Self { file_name: file_name.to_owned(), name, content, spec: format!("spec:\n{spec}") })
    }

    pub(super) fn template(&self) -> Result<String> {
        // Helm would evaluate `{{` as a template action.
        ensure!(!self.spec.contains("{{"), "{} contains `{{{{`, which Helm would evaluate", self.name);
        Ok(format!(
            "{{{{- /* Generated from crds/{file_name} by `cargo xtask fix`. Do not edit. */ -}}}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {name}
  {{{{- include \"dragnet-crds.metadata\" . | nindent 2 }}}}
{spec}",
            file_name = self.file_name,
            name = self.name,
            spec = self.spec
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORPORA: &str = "# Generated\napiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata:\n  \
                           name: corpora.dragnet.dev\nspec:\n  group: dragnet.dev\n";

    #[test]
    fn template_has_crd_spec_and_chart_metadata() {
        let template = Crd::parse("corpora.yaml", CORPORA).unwrap().template().unwrap();
        assert!(template.ends_with("nindent 2 }}\nspec:\n  group: dragnet.dev\n"), "{template}");
        assert!(template.contains("\n  name: corpora.dragnet.dev\n"), "{template}");
    }

    #[test]
    fn rejects_template_syntax() {
        let crd = Crd::parse("corpora.yaml", &format!("{CORPORA}  description: '{{{{ oh }}}}'\n")).unwrap();
        assert!(crd.template().unwrap_err().to_string().contains("Helm would evaluate"));
    }

    #[test]
    fn rejects_other_kinds() {
        let error = Crd::parse("a.yaml", "kind: ConfigMap\nspec:\n").err().unwrap();
        assert_eq!(error.to_string(), "its kind is \"ConfigMap\"");
    }
}
