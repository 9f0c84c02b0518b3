//! Runs helm on the charts in this checkout.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex};

use anyhow::{Context, Result};
use testcluster::{Checkout, skip};

use crate::objects::{Object, documents};

/// Cache of rendered output by chart and arguments. Many tests share a rendering, and each takes 0.5 s of CPU time.
static RENDERED: LazyLock<Mutex<HashMap<Vec<String>, String>>> = LazyLock::new(Mutex::default);

/// The helm binary and the checkout whose charts it renders.
#[derive(Clone, Debug)]
pub struct Helm {
    place: Checkout,
    program: PathBuf,
}

impl Helm {
    /// Finds helm. If it is missing, skips the test and returns `None`.
    ///
    /// # Panics
    /// If helm is missing in CI.
    #[must_use]
    pub fn or_skip() -> Option<Self> {
        let found = Checkout::find().and_then(|place| {
            let program = place.program("helm")?;
            Ok(Self { place, program })
        });
        match found {
            Ok(helm) => Some(helm),
            Err(reason) => {
                skip(reason);
                None
            }
        }
    }

    /// Returns the locations of the checkout and the tools.
    #[must_use]
    pub fn place(&self) -> &Checkout {
        &self.place
    }

    /// Renders a chart as release `dragnet` in namespace `dragnet-system` and parses the objects. `values` use
    /// `--set-json` syntax.
    ///
    /// # Errors
    /// If helm rejects the values or the chart.
    pub fn template(&self, chart: &str, values: &[&str]) -> Result<Vec<Object>> {
        documents(&self.render(chart, values)?)
    }

    /// Like `template`, but returns the rendered text.
    ///
    /// # Errors
    /// If helm rejects the values or the chart.
    pub fn render(&self, chart: &str, values: &[&str]) -> Result<String> {
        let arguments: Vec<&str> = values.iter().flat_map(|value| ["--set-json", *value]).collect();
        self.render_with(chart, &arguments)
    }

    /// Like `render`, but takes raw helm arguments such as `--set`.
    ///
    /// # Errors
    /// If helm rejects the arguments or the chart.
    pub fn render_with(&self, chart: &str, arguments: &[&str]) -> Result<String> {
        let key: Vec<String> = [&[chart], arguments].concat().into_iter().map(str::to_owned).collect();
        let cache = || RENDERED.lock().expect("the cache lock is never poisoned");
        if let Some(rendered) = cache().get(&key) {
            return Ok(rendered.clone());
        }
        let mut command = self.command(&["template", "dragnet"]);
        command.arg(self.chart(chart)).args(["--namespace", "dragnet-system", "--kube-version", "1.36.0"]);
        command.args(arguments);
        let rendered = testcluster::run(command, None)?;
        cache().insert(key, rendered.clone());
        Ok(rendered)
    }

    /// Returns the output of `helm lint --strict`.
    ///
    /// # Errors
    /// If the linter finds a problem.
    pub fn lint(&self, chart: &str) -> Result<String> {
        let mut command = self.command(&["lint", "--strict"]);
        command.arg(self.chart(chart));
        testcluster::run(command, None)
    }

    /// Returns the notes that `helm install` prints.
    ///
    /// # Errors
    /// If helm rejects the values or the chart.
    pub fn notes(&self, chart: &str, values: &[&str]) -> Result<String> {
        let mut command = self.command(&["install", "dragnet", "--dry-run=client"]);
        command.arg(self.chart(chart)).args(["--namespace", "dragnet-system"]);
        for value in values {
            command.args(["--set-json", value]);
        }
        let printed = testcluster::run(command, None)?;
        let (_manifest, notes) = printed.split_once("\nNOTES:\n").context("helm printed no notes")?;
        Ok(notes.to_owned())
    }

    fn chart(&self, name: &str) -> PathBuf {
        self.place.repository().join("charts").join(name)
    }

    /// Returns a helm command that ignores the user's kubeconfig and namespace.
    fn command(&self, arguments: &[&str]) -> Command {
        let nowhere = Path::new("/nonexistent");
        let mut command = Command::new(&self.program);
        command.args(arguments).env("KUBECONFIG", nowhere).env("HELM_NAMESPACE", "");
        command
    }
}
