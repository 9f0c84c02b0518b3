//! Generates the values table in a chart's README from the comments in `values.yaml`.
//!
//! A `# -- text` comment documents the key below it. Every key needs such a comment. A map is exempt if all of its own
//! keys are documented.

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

const BEGIN: &str = "<!-- values: made of values.yaml by `cargo xtask fix` -->\n";
const END: &str = "<!-- end of values -->\n";

/// One row of the table.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    /// The components of a key such as `image.tag`.
    path: Vec<String>,
    text: String,
}

/// Generates the table for `values`, and returns `readme` with the table between the `BEGIN` and `END` marker lines.
pub(super) fn update_readme(readme: &str, values: &str) -> Result<String> {
    let (before, rest) = readme.split_once(BEGIN).with_context(|| format!("README.md has no line {}", BEGIN.trim()))?;
    let (_old, after) = rest.split_once(END).with_context(|| format!("README.md has no line {}", END.trim()))?;
    Ok(format!("{before}{BEGIN}\n{}\n{END}{after}", table(values)?))
}

fn table(values: &str) -> Result<String> {
    let mut defaults: Value = yaml_serde::from_str(values).context("values.yaml is not valid YAML")?;
    defaults.sort_all_objects();
    let rows = rows(values)?;
    check_documented(&defaults, &mut Vec::new(), &rows)?;
    let mut table = String::from("| value | default | description |\n|---|---|---|\n");
    for row in rows {
        let default = row.path.iter().try_fold(&defaults, |value, key| value.get(key));
        let default = default.with_context(|| format!("values.yaml has no {}", row.path.join(".")))?;
        let text = row.text.replace('|', "\\|");
        table.push_str(&format!("| `{}` | `{}` | {text} |\n", row.path.join("."), serde_json::to_string(default)?));
    }
    Ok(table)
}

/// Returns the documented keys in file order. Parses only block mappings that are indented by 2 spaces.
fn rows(values: &str) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut path: Vec<String> = Vec::new();
    let mut description: Option<String> = None;
    for line in values.lines() {
        let content = line.trim_start();
        if let Some(text) = content.strip_prefix("# -- ") {
            ensure!(description.is_none(), "two `# --` comments precede one key: {text}");
            description = Some(text.to_owned());
        } else if let Some((key, _value)) = content.split_once(':')
            && !content.starts_with(['#', '-'])
        {
            let depth = (line.len() - content.len()) / 2;
            // Skip a key that is indented more than one level below the previous key. Such keys are nested in a list or
            // a documented map, and may be examples rather than chart values.
            if depth <= path.len() {
                path.truncate(depth);
                path.push(key.to_owned());
                if let Some(text) = description.take() {
                    rows.push(Row { path: path.clone(), text });
                }
            }
        }
    }
    if let Some(text) = description {
        bail!("no key follows the comment `# -- {text}`");
    }
    Ok(rows)
}

fn check_documented(value: &Value, path: &mut Vec<String>, rows: &[Row]) -> Result<()> {
    if rows.iter().any(|row| row.path == *path) {
        return Ok(());
    }
    let Some(map) = value.as_object().filter(|map| !map.is_empty()) else {
        bail!("{} is undocumented in values.yaml; add a `# -- …` comment above it", path.join("."));
    };
    for (key, value) in map {
        path.push(key.clone());
        check_documented(value, path, rows)?;
        path.pop();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: &str = "image:\n  # -- Its tag\n  tag: \"\"\n# -- Who may | ask\npeers:\n  - namespaceSelector: {}\n";

    #[test]
    fn every_documented_value_is_a_line_with_its_default() {
        let readme = format!("# Chart\n{BEGIN}old{END}after\n");
        let expected = format!(
            "# Chart\n{BEGIN}\n| value | default | description |\n|---|---|---|\n| `image.tag` | `\"\"` | Its tag |\n\
             | `peers` | `[{{\"namespaceSelector\":{{}}}}]` | Who may \\| ask |\n\n{END}after\n"
        );
        assert_eq!(update_readme(&readme, VALUES).unwrap(), expected);
        assert_eq!(update_readme(&expected, VALUES).unwrap(), expected, "regenerating must change nothing");
    }

    #[test]
    fn rejects_an_undocumented_value() {
        let error = table(&format!("{VALUES}secret: 1\n")).unwrap_err();
        assert!(error.to_string().starts_with("secret is undocumented in values.yaml"), "{error}");
    }

    #[test]
    fn rejects_a_comment_without_a_key() {
        assert!(table(&format!("{VALUES}# -- Lost\n")).unwrap_err().to_string().contains("Lost"));
    }

    #[test]
    fn rejects_a_readme_without_markers() {
        assert!(update_readme("# Chart\n", VALUES).is_err());
    }
}
