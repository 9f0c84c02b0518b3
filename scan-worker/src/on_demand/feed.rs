//! Compiles the rules fetched from a feed. All of the work, including unpacking and loading the rule files, runs in the
//! sandboxed compiler process.

use std::{thread, time::Duration};

use protocol::v1::{self, compiled_feed, scan_done_report::Result as Outcome};
use scanner::{
    bundle::{Bundle, Compiled, Files},
    compiler,
};
use telemetry::chain;
use tokio::{
    sync::{Semaphore, oneshot},
    time::Instant,
};
use tracing::info;

/// Allows only one compiler process at a time. Cancelling a request does not stop its compiler, so compiler processes
/// could otherwise pile up.
static COMPILER: Semaphore = Semaphore::const_new(1);

/// Compiles a feed's rules for the leader. An error means that the environment failed, not the rules.
pub(super) async fn compile(order: v1::CompileFeedOrder) -> Result<Outcome, String> {
    let v1::CompileFeedOrder {
        files,
        includes,
        zip,
        definitions,
        skip_invalid,
        time_limit_ms,
        engine,
        running,
        hash_lists,
    } = order;
    let engine = protocol::engine(&engine).map_err(|error| chain(&error))?;
    let by_path = |files: Vec<v1::FeedFile>| files.into_iter().map(|file| (file.path.into(), file.content)).collect();
    let files = if zip.is_empty() {
        Files::Plain { rules: by_path(files), includes: by_path(includes) }
    } else {
        Files::Zip(zip)
    };
    let bundle = Bundle {
        files,
        definitions,
        skip_invalid,
        hash_lists,
        engine,
        running: String::from_utf8(running).unwrap_or_default(),
    };

    let permit = COMPILER.acquire().await.map_err(|error| chain(&error))?;
    let started = Instant::now();
    let (sender, compiled) = oneshot::channel();
    // Use a plain thread, because a `spawn_blocking` task would delay shutdown. The thread and its compiler end with
    // the process.
    let thread = thread::Builder::new().name("feed-compiler".to_owned()).spawn(move || {
        let _permit = permit;
        let _ = sender.send(compiler::compile_bundle(&bundle, Duration::from_millis(time_limit_ms)));
    });
    thread.map_err(|error| format!("failed to start a thread for the rule compiler: {error}"))?;
    let (result, report, lost_rules) = match compiled.await.map_err(|error| chain(&error))? {
        Ok(Ok(Compiled { artifact, report, lost_rules })) => {
            (compiled_feed::Result::Artifact(artifact.into_bytes()), Some(report.into()), lost_rules)
        }
        Ok(Err(reason)) => (compiled_feed::Result::Error(reason), None, None),
        // A timeout is retried, because the worker may have been overloaded.
        Err(error) if error.is_crash() => (compiled_feed::Result::Error(chain(&error)), None, None),
        Err(error) => return Err(chain(&error)),
    };
    info!(elapsed = ?started.elapsed(), "feed compilation finished");
    Ok(Outcome::Compiled(v1::CompiledFeed { result: Some(result), report, lost_rules, knows_hash_lists: true }))
}
