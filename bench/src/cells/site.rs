//! Runs a site on loopback: two cells of three members each, a router and a controller.

use std::{
    fs,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use protocol::{
    client::channel,
    v1::{self, scan_client::ScanClient},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::free_address;
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    launcher::LocalCluster,
    programs::{ChildProcess, binary_dir, dragnet},
    scheduler::{control, members},
};

const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Site {
    pub(super) router_address: String,
    // Fields are dropped in order: the cells stop after their clients.
    _router: ChildProcess,
    controller: ChildProcess,
    pub(super) cells: [Cell; 2],
    programs: PathBuf,
    _dir: TempDir,
}

pub(super) struct Cell {
    pub(super) name: &'static str,
    pub(super) members: LocalCluster,
}

/// The state of a move, as printed by `dragnet tenant move --json`.
#[derive(Debug, Deserialize)]
pub(super) struct Move {
    pub(super) stage: String,
    pub(super) objects_copied: u64,
    pub(super) bytes_copied: u64,
    pub(super) fence_ms: Option<u64>,
}

impl Cell {
    pub(super) async fn leader(&self) -> Result<String> {
        control::leader(&self.members.addresses).await.with_context(|| format!("cell {} has no leader", self.name))
    }
}

impl Drop for Cell {
    /// Kills the cell's orchestrators. A graceful shutdown would be slower, because they would wait to hand over
    /// leadership.
    fn drop(&mut self) {
        for address in self.members.addresses.clone() {
            _ = self.members.kill(&address); // it may have exited
        }
    }
}

impl Site {
    pub(super) fn start() -> Result<Self> {
        let programs = binary_dir()?;
        let dir = tempfile::tempdir().context("failed to create a directory for the site")?;
        let cell = |name| anyhow::Ok(Cell { name, members: members::start(None, None)? });
        let cells = [cell("a")?, cell("b")?];

        let (file, storage) = (dir.path().join("site.yaml"), dir.path().join("site"));
        fs::create_dir(&storage).context("failed to create the site's storage")?;
        let addresses = |cell: &Cell| json!({ "addresses": cell.members.addresses });
        let config = json!({
            "storage": format!("file://{}", storage.display()),
            "cells": { "a": addresses(&cells[0]), "b": addresses(&cells[1]) },
        });
        fs::write(&file, config.to_string()).context("failed to write the site file")?;

        let start = |log: &str, arguments: &[&str]| {
            let mut command = Command::new(programs.join("dragnet"));
            command.args(arguments).arg("--site").arg(&file);
            ChildProcess::start(command, &dir.path().join(log))
        };
        let router_address = free_address();
        let controller = start("controller.log", &["site", "control"])?;
        let router = start("router.log", &["router", "--listen", &router_address])?;
        Ok(Self { router_address, _router: router, controller, cells, programs, _dir: dir })
    }

    /// Waits until the site is ready, and then creates a tenant in `cell`. The tenant has one corpus.
    pub(super) async fn place(&self, corpus: v1::Key, cell: &Cell) -> Result<()> {
        let (tenant, deadline) = (&corpus.tenant.clone(), Instant::now() + START_TIMEOUT);
        while let Err(error) = self.dragnet(&["tenant", "pin", tenant, cell.name]).await {
            ensure!(Instant::now() < deadline, "the site did not start within {START_TIMEOUT:?}: {error:#}");
            sleep(Duration::from_millis(100)).await;
        }
        ScanClient::new(channel(&self.router_address)?).put_corpus(control::put_corpus_request(corpus)).await?;
        self.dragnet(&["tenant", "unpin", tenant]).await.map(drop)
    }

    /// Moves a tenant without a rate limit, and waits until the move is complete.
    pub(super) async fn move_tenant(&self, tenant: &str, to: &Cell) -> Result<Move> {
        let mut objects = self.dragnet(&["tenant", "move", tenant, "--to", to.name, "--rate", "0"]).await?;
        let last: Move = serde_json::from_value(objects.pop().unwrap_or_default()).context("failed to read a move")?;
        ensure!(last.stage == "completed", "the move did not complete: {last:?}");
        Ok(last)
    }

    /// Returns the tenant's move in progress, or else its most recent move.
    pub(super) async fn move_of(&self, tenant: &str) -> Result<Move> {
        let objects = self.dragnet(&["tenant", "list"]).await?;
        let found = objects.iter().map(|object| &object["tenant"]).find(|listed| listed["name"] == tenant);
        let found = found.with_context(|| format!("tenant {tenant} is not listed"))?;
        serde_json::from_value(found["move"].clone()).context("failed to read a move")
    }

    /// Runs `dragnet` against the router, without blocking the runtime.
    pub(super) async fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let (programs, router) = (self.programs.clone(), self.router_address.clone());
        let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let run = move || dragnet(&programs, &router, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
        spawn_blocking(run).await.context("failed to run dragnet")?
    }

    pub(super) fn controller_log(&self) -> String {
        self.controller.log()
    }
}
