//! The demo's dataset of installed packages. It is replaced by a new version during a query.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use dataset::VersionId;

use super::{datasets::Dataset, packages::Packages};
use crate::up::layout::Layout;

pub(super) const NAME: &str = "packages";

#[derive(Debug)]
pub(super) struct PackageDataset {
    pub(super) dataset: Dataset,
    pub(super) packages: Arc<Packages>,
}

impl PackageDataset {
    pub(super) fn create(layout: &Layout, packages: Packages) -> Result<Self> {
        Ok(Self { dataset: Dataset::create(layout, NAME)?, packages: Arc::new(packages) })
    }

    /// Builds the version with this number, without announcing it.
    ///
    /// Version 2 adds a column that counts how many packaged files have the row's hash.
    pub(super) async fn build(&self, number: u32) -> Result<VersionId> {
        let input = self.dataset.input_path(number);
        let packages = Arc::clone(&self.packages);
        let path = input.clone();
        tokio::task::spawn_blocking(move || packages.write(&path, number > 1))
            .await
            .context("failed to write the dataset's rows")??;
        self.dataset.build(&input).await
    }
}
