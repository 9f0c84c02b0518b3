//! The version manager's handle to the server that it controls. The server runs either in the same process or in
//! another process on the same machine.

use std::sync::Arc;

use dataset::VersionId;
use kv_admin::{Observed, Report};

use super::{
    error::Error,
    open_versions::{Instruction, OpenVersions, WarmUp},
    sidecar_client::SidecarClient,
};

#[derive(Clone)]
pub(crate) enum Server {
    InProcess(Arc<OpenVersions>),
    Remote(SidecarClient),
}

impl Server {
    pub(crate) async fn observed(&self) -> Result<Observed, Error> {
        match self {
            Self::InProcess(versions) => Ok(versions.observed()),
            Self::Remote(remote) => Ok(remote.status().await?.observed),
        }
    }

    pub(crate) async fn open(&self, version: VersionId, warm: WarmUp) -> Result<(), Error> {
        match self {
            Self::InProcess(versions) => Ok(versions.open(version, warm).await?),
            Self::Remote(remote) => remote.instruct(&Instruction::Open { version, warm }).await,
        }
    }

    pub(crate) async fn switch(&self, version: VersionId) -> Result<(), Error> {
        match self {
            Self::InProcess(versions) => Ok(versions.switch(version)?),
            Self::Remote(remote) => remote.instruct(&Instruction::Switch { version }).await,
        }
    }

    pub(crate) async fn close(&self, version: VersionId) -> Result<(), Error> {
        match self {
            Self::InProcess(versions) => {
                versions.close(version);
                Ok(())
            }
            Self::Remote(remote) => remote.instruct(&Instruction::Close { version }).await,
        }
    }

    pub(crate) async fn report(&self, report: Report) -> Result<(), Error> {
        match self {
            Self::InProcess(versions) => {
                versions.report(report);
                Ok(())
            }
            Self::Remote(remote) => remote.instruct(&Instruction::Report { report: Box::new(report) }).await,
        }
    }

    /// Waits for a manual switch, a rollback or a new desired state. Never completes in a sidecar, which instead
    /// notices such requests by polling the server.
    pub(crate) async fn wait_for_request(&self) {
        match self {
            Self::InProcess(versions) => versions.wait_for_request().await,
            Self::Remote(_) => std::future::pending().await,
        }
    }
}
