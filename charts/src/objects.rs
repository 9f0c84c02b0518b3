//! Parses YAML manifests into untyped Kubernetes objects.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

/// One rendered object.
#[derive(Clone, Debug, PartialEq)]
pub struct Object(pub Value);

impl Object {
    /// Returns the kind, or an empty string.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.0["kind"].as_str().unwrap_or_default()
    }

    /// Returns the name, or an empty string.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// Returns the namespace, or an empty string.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.0["metadata"]["namespace"].as_str().unwrap_or_default()
    }

    /// Returns a workload's pod template, the object itself for a Pod, and `None` for other kinds.
    #[must_use]
    pub fn pod(&self) -> Option<&Value> {
        match self.kind() {
            "Pod" => Some(&self.0),
            "Deployment" | "StatefulSet" | "DaemonSet" | "Job" => Some(&self.0["spec"]["template"]),
            _other => None,
        }
    }
}

/// Parses multi-document YAML, skipping empty documents.
///
/// # Errors
/// If a document is not valid YAML.
pub fn documents(text: &str) -> Result<Vec<Object>> {
    let mut texts = vec![String::new()];
    for line in text.lines() {
        match texts.last_mut() {
            Some(text) if !line.starts_with("---") => {
                text.push_str(line);
                text.push('\n');
            }
            Some(_) | None => texts.push(String::new()),
        }
    }
    let mut objects = Vec::new();
    for text in texts {
        let mut value: Value = yaml_serde::from_str(&text).with_context(|| format!("invalid YAML:\n{text}"))?;
        value.sort_all_objects();
        if !value.is_null() {
            objects.push(Object(value));
        }
    }
    Ok(objects)
}

/// Returns the sorted paths of all files with `extension` under `dir`, recursively.
///
/// # Errors
/// If a directory cannot be listed.
pub fn files_below(dir: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("failed to list {}", dir.display()))? {
        let path = entry.with_context(|| format!("failed to list {}", dir.display()))?.path();
        if path.is_dir() {
            files.extend(files_below(&path, extension)?);
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_keep_their_trailing_newline() {
        let objects = documents("# only a comment\n---\na: |\n  text\n---\nb: 1\n").unwrap();
        assert_eq!(objects, [Object(serde_json::json!({"a": "text\n"})), Object(serde_json::json!({"b": 1}))]);
    }
}
