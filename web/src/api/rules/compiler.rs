//! Compiles submitted rules in the sandbox, with limits on concurrency and time.

use std::{num::NonZeroUsize, sync::Arc, thread, time::Duration};

use authoring::{CompileErrors, Compiled, Error, Mode, draft};
use rules::{Analyzer, LoadError, Problem, Severity};
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};

use super::types::RuleSource;
use crate::ApiError;

/// Maximum time that a request waits for the rule compiler to become free.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
const COMPILE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Compiler {
    permits: Arc<Semaphore>,
}

impl Default for Compiler {
    fn default() -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self { permits: Arc::new(Semaphore::new(cores.clamp(2, 4))) }
    }
}

impl Compiler {
    /// Compiles the sources, and passes the result to `then` on the same blocking thread. Compile errors are passed to
    /// `then` too, and do not fail the request.
    pub(super) async fn check<T: Send + 'static>(
        &self,
        sources: Vec<RuleSource>,
        then: impl FnOnce(Result<Compiled, CompileErrors>) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let first_path = sources.first().map(|source| source.path.clone()).unwrap_or_default();
        let files = sources.into_iter().map(|RuleSource { path, text }| (path, text));
        let mut loader = draft::load(files).map_err(|error| match error {
            draft::Error::TooLarge => ApiError::too_large(error),
            error => ApiError::invalid(error),
        })?;
        let Ok(Ok(permit)) = timeout(QUEUE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await else {
            return Err(ApiError::unavailable("the rule compiler is busy with other requests; try again"));
        };
        let compile = move || {
            let _permit = permit; // the thread continues even if the client disconnects
            match authoring::compile(&Analyzer::default(), &mut loader, &[], Mode::Limited(COMPILE_TIMEOUT)) {
                Ok(compiled) => then(Ok(compiled)),
                Err(error) => then(Err(into_compile_errors(error, &first_path)?)),
            }
        };
        spawn_blocking(compile).await?
    }

    /// Like [`Compiler::check`], but an error in the rules fails the request.
    pub(super) async fn compile<T: Send + 'static>(
        &self,
        sources: Vec<RuleSource>,
        then: impl FnOnce(Compiled) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.check(sources, |result| result.map(then).map_err(|errors| invalid_rules(&errors))).await
    }
}

/// Converts a failed compilation to a list of compile errors. An error without a location is attributed to the file
/// `path`. Returns an internal error if the rules did not cause the failure.
fn into_compile_errors(error: Error, path: &str) -> Result<CompileErrors, ApiError> {
    let message = match error {
        Error::Rules(errors) => return Ok(errors),
        Error::Load(LoadError::Empty { .. }) => "a ruleset needs at least one rule".to_owned(),
        Error::Load(LoadError::TooLarge { .. }) => "the sources are too large with their includes expanded".to_owned(),
        error if !error.is_caused_by_rules() => return Err(ApiError::internal(&error)),
        error @ (Error::Load(_) | Error::Compiler(_) | Error::Invalid(_)) => error.to_string(),
    };
    Ok(CompileErrors { problems: vec![Problem::for_file(path, Severity::Error, message)], valid_sources: None })
}

fn invalid_rules(errors: &CompileErrors) -> ApiError {
    let describe = |Problem { file, line, column, message, .. }: &Problem| format!("{file}:{line}:{column}: {message}");
    let first = errors.errors().next().map(describe).unwrap_or_default();
    let others = match errors.errors().count() {
        0 | 1 => String::new(),
        count => format!(" (and {} more)", count - 1),
    };
    ApiError::invalid(format!("the rules do not compile: {first}{others}"))
}
