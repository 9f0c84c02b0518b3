//! Compiles untrusted rules in a sandboxed process, so that an exploit of an engine's compiler cannot reach the rest
//! of the system.
//!
//! ```text
//!  check_each, messages ── pipe ────────────► this program, sandboxed ──► libyara or YARA-X
//!                       ◄── pipe ────────────┘
//! ```
//!
//! A file that crashes the compiler is found by bisection and reported like any other error.

mod process;
mod spare;

use std::{
    io::{BufReader, stdin, stdout},
    mem::ManuallyDrop,
    path::Path,
    process::ExitCode,
    time::Duration,
};

use engine::{Message, Variable};
use rules::{Definition, LoadedSource, Problem, Severity, Skipped};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use types::Engine;

use self::process::{BUFFER_BYTES, Response, send};
pub(crate) use self::{process::Process, spare::Spare};
use crate::{
    bundle::{self, Bundle},
    sandbox::{self, Mode, Sandbox},
    wire::operation::{BUNDLE, CHECK, MESSAGES, SKIP, STATISTICS},
};

/// The first command-line argument of a compiler process, chosen not to look like the name of a rule file. The second
/// argument names the operation, and the third is the memory limit in bytes, if there is one.
pub(crate) const SUBCOMMAND: &str = "--compile-rules";
/// Stands for an operation and a memory limit that arrive as the first line of the input.
const SPARE: &str = "spare";
/// Default memory limit of a compiler process that a server starts.
const MEMORY_LIMIT_BYTES: u64 = 2 << 30;
/// Default limit on the size of a compiler process's response. This is enough for millions of errors, and limits the
/// output of a compromised compiler.
const MAX_RESPONSE_BYTES: u64 = 512 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to start the rule compiler")]
    Start(#[source] std::io::Error),
    #[error("failed to communicate with the rule compiler")]
    Io(#[source] std::io::Error),
    #[error("failed to encode the request to the rule compiler")]
    Encode(#[from] rmp_serde::encode::Error),
    #[error("failed to decode the response of the rule compiler")]
    Decode(#[from] rmp_serde::decode::Error),
    #[error("failed to compile the rules: {reason}")]
    Refused { reason: String },
    #[error("the rule compiler crashed: {status}")]
    Crashed { status: String },
    #[error("compiling the rules took more than {} s", .limit.as_secs())]
    TimedOut { limit: Duration },
}

impl Error {
    /// Returns whether the compiler crashed by itself, for example at its memory limit. A compiler that was killed does
    /// not count, because the machine may have been overloaded or shutting down.
    pub fn is_crash(&self) -> bool {
        matches!(self, Self::Crashed { status } if !status.contains("SIGKILL") && !status.contains("SIGTERM"))
    }
}

/// Limits on a compiler process that a server starts.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The time after which the process is killed.
    pub time: Duration,
    pub memory_bytes: u64,
    /// The maximum size of the encoded response. A process that sends more counts as crashed.
    pub response_bytes: u64,
}

impl Limits {
    /// Returns limits of `time`, 2 GiB of memory and a response of 512 MiB.
    pub const fn new(time: Duration) -> Self {
        Self { time, memory_bytes: MEMORY_LIMIT_BYTES, response_bytes: MAX_RESPONSE_BYTES }
    }

    /// Returns the limits for `bytes` bytes of rules: 30 s plus 1 s per MiB, and 2 GiB of memory.
    pub fn for_rules(bytes: usize) -> Self {
        Self::new(Duration::from_secs(30 + (bytes as u64 >> 20)))
    }
}

/// Sandboxes this process for compiling rules. The process must still be single-threaded.
///
/// Pass [`u64::MAX`] as `memory_limit_bytes` to keep the inherited limit.
pub fn enter_sandbox(memory_limit_bytes: u64) -> Result<(), sandbox::Error> {
    Sandbox { memory_limit_bytes }.enter(Mode::Compile)
}

/// Runs [`engine::check_each`] in a sandboxed process.
pub fn check_each(
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
) -> Result<Vec<Vec<Problem>>, Error> {
    call_per_source(CHECK, engine, sources, definitions, |_, problem| vec![problem])
}

/// Unpacks, loads and compiles a bundle in a sandboxed process, with 2 GiB of memory.
///
/// Returns the rules, or the reason why they cannot be used.
pub fn compile_bundle(bundle: &Bundle, time_limit: Duration) -> Result<Result<bundle::Compiled, String>, Error> {
    call_limited(BUNDLE, bundle, Limits::new(time_limit))
}

/// Runs [`engine::skip_invalid`] in a sandboxed process. A source that crashes the compiler is skipped entirely.
pub fn skip_invalid(
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
) -> Result<Vec<Skipped>, Error> {
    call_per_source(SKIP, engine, sources, definitions, Skipped::whole_source)
}

/// Runs `operation` in a compiler process, and returns one result per source. If a source crashes the compiler, calls
/// `fatal` to build its result.
fn call_per_source<A: DeserializeOwned>(
    operation: &str,
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
    fatal: fn(&LoadedSource, Problem) -> A,
) -> Result<Vec<A>, Error> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    match (call(operation, &(engine, sources, definitions)), sources) {
        (Err(Error::Crashed { status }), [source]) => {
            let message = format!("this file crashes {engine}'s compiler ({status})");
            Ok(vec![fatal(source, Problem::at(source, Severity::Error, message, 0..0))])
        }
        (Err(Error::Crashed { .. }), _) => {
            let (first, second) = sources.split_at(sources.len() / 2);
            let mut results = call_per_source(operation, engine, first, definitions, fatal)?;
            results.extend(call_per_source(operation, engine, second, definitions, fatal)?);
            Ok(results)
        }
        (result, _) => result,
    }
}

/// The compiler input for the `yara` command. It has one source text per namespace, and defines only the user's
/// variables.
#[derive(Debug, Serialize, Deserialize)]
pub struct Input {
    texts: Vec<String>,
    variables: Vec<(String, Value)>,
    patterns_per_rule: Option<u32>,
}

impl Input {
    pub fn new(texts: Vec<String>, variables: &[(String, Variable)], patterns_per_rule: Option<u32>) -> Self {
        let variables = variables.iter().map(|(name, value)| (name.clone(), Value::from(value))).collect();
        Self { texts, variables, patterns_per_rule }
    }

    /// Sets the maximum number of patterns per rule. Then calls `compile` with the source texts and variables.
    pub fn compile<T>(
        self,
        compile: impl FnOnce(&[String], &[(String, Variable)]) -> Result<T, String>,
    ) -> Result<T, String> {
        let variables: Vec<_> = self.variables.into_iter().map(|(name, value)| (name, Variable::from(value))).collect();
        let _limits = engine::set_limits(None, self.patterns_per_rule)?;
        compile(&self.texts, &variables)
    }
}

/// Runs [`engine::messages`] on each text in a sandboxed process.
pub fn messages(input: &Input, strict_escape: bool) -> Result<Vec<Vec<Message>>, Error> {
    let response: Result<Vec<Vec<WireMessage>>, String> = call(MESSAGES, &(input, strict_escape))?;
    let per_text = response.map_err(|reason| Error::Refused { reason })?;
    let message = |(is_error, line, rule, text)| Message { is_error, line, rule, text };
    Ok(per_text.into_iter().map(|wire| wire.into_iter().map(message).collect()).collect())
}

/// Runs [`engine::statistics`] in a sandboxed process.
pub fn statistics(input: &Input) -> Result<String, Error> {
    call::<_, Result<String, String>>(STATISTICS, input)?.map_err(|reason| Error::Refused { reason })
}

/// Wire form of [`engine::Message`].
pub type WireMessage = (bool, usize, Option<String>, String);

/// Wire form of [`engine::Variable`].
#[derive(Debug, Serialize, Deserialize)]
enum Value {
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Text(std::ffi::CString),
}

impl From<&Variable> for Value {
    fn from(variable: &Variable) -> Self {
        match variable {
            Variable::Integer(value) => Self::Integer(*value),
            Variable::Float(value) => Self::Float(*value),
            Variable::Boolean(value) => Self::Boolean(*value),
            Variable::Text(value) => Self::Text(value.clone()),
        }
    }
}

impl From<Value> for Variable {
    fn from(value: Value) -> Self {
        match value {
            Value::Integer(value) => Self::Integer(value),
            Value::Float(value) => Self::Float(value),
            Value::Boolean(value) => Self::Boolean(value),
            Value::Text(value) => Self::Text(value),
        }
    }
}

fn call<Q: Serialize, A: DeserializeOwned>(operation: &str, request: &Q) -> Result<A, Error> {
    Process::start(operation, None)?.call(request)
}

/// Runs `operation` in a sandboxed process, within `limits`. For an operation of another crate, the executable's `main`
/// must call [`serve_if_child`].
pub fn call_limited<Q: Serialize, A: DeserializeOwned>(
    operation: &str,
    request: &Q,
    limits: Limits,
) -> Result<A, Error> {
    Process::start(operation, Some(limits))?.call(request)
}

/// Like [`call_limited`], but starts `program`, and kills the process if the future is dropped.
///
/// A call of [`call_limited`] on a blocking thread cannot be cancelled. Its process would keep its memory after the
/// caller's deadline, and delay the shutdown of the runtime.
pub async fn call_cancellable<Q, A>(program: &Path, operation: &str, request: Q, limits: Limits) -> Result<A, Error>
where
    Q: Serialize + Send + 'static,
    A: DeserializeOwned + Send + 'static,
{
    // Start the process before the first `await`, so that it never exists without the guard.
    let process = Process::start_program(program, operation, Some(limits))?;
    let _guard = process.cancel_on_drop();
    let response = tokio::task::spawn_blocking(move || process.call(&request)).await;
    response.map_err(|error| Error::Io(error.into()))?
}

/// Runs this process as a compiler and returns its exit code. In the sandbox, it calls `dispatch` with the name of the
/// [operation](crate::wire::operation).
pub fn serve(operation: &str, memory_limit: Option<&str>, dispatch: fn(&str) -> ExitCode) -> ExitCode {
    if operation != SPARE {
        return sandboxed(memory_limit, || dispatch(operation));
    }
    // The input ends if the server exits first.
    let line = stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let Some((operation, memory_limit)) = line.split_once(' ') else { return ExitCode::FAILURE };
    sandboxed(Some(memory_limit), || dispatch(operation))
}

/// Runs `handler` in the sandbox if [`call_limited`] started this process for `operation`. Otherwise returns `None`.
///
/// Call this before [`run_if_child`](crate::run_if_child).
pub fn serve_if_child<Q: DeserializeOwned, A: Serialize>(
    operation: &str,
    handler: impl FnOnce(Q) -> A,
) -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    (args.next()? == SUBCOMMAND && args.next()? == operation)
        .then(|| sandboxed(args.next().as_ref().and_then(|limit| limit.to_str()), || respond(handler)))
}

/// Enters the sandbox and calls `serve`. `memory_limit` is the command-line argument.
fn sandboxed(memory_limit: Option<&str>, serve: impl FnOnce() -> ExitCode) -> ExitCode {
    let memory_limit_bytes = memory_limit.and_then(|bytes| bytes.parse().ok()).unwrap_or(u64::MAX);
    if let Err(error) = sandbox::die_with_parent().and_then(|()| enter_sandbox(memory_limit_bytes)) {
        return write_response::<()>(Err(error.to_string()));
    }
    serve()
}

/// Reads the request, and writes the result of `handler`. Call this only from the function that [`serve`] calls.
pub fn respond<Q: DeserializeOwned, A: Serialize>(handler: impl FnOnce(Q) -> A) -> ExitCode {
    let request = rmp_serde::from_read(BufReader::with_capacity(BUFFER_BYTES, stdin().lock()));
    request.map_or(ExitCode::FAILURE, |request| write_response(Ok(handler(request))))
}

fn write_response<A: Serialize>(response: Response<A>) -> ExitCode {
    // The caller ends this process, which frees the memory sooner.
    let response = ManuallyDrop::new(response);
    if send(stdout().lock(), &*response).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::process::ExitStatusExt as _,
        path::PathBuf,
        process::{Command, ExitStatus},
    };

    use super::*;

    /// Creates a program that ignores its arguments. A shell writes the file, because it could not be executed while
    /// another test's child process had inherited a descriptor for writing it.
    fn program(dir: &Path, command: &str) -> PathBuf {
        let write = format!("printf '#!/bin/sh\\nexec {command}\\n' > program && chmod +x program");
        assert!(Command::new("sh").args(["-c", &write]).current_dir(dir).status().unwrap().success());
        dir.join("program")
    }

    const AN_HOUR: Limits = Limits::new(Duration::from_secs(3600));

    #[test]
    fn cancelled_call_ends_its_process() {
        let dir = tempfile::tempdir().unwrap();
        let program = program(dir.path(), "sleep 3600");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let call = call_cancellable::<_, ()>(&program, CHECK, (), AN_HOUR);
            tokio::time::timeout(Duration::from_millis(50), call).await.unwrap_err();
        });
        // Dropping a runtime waits for its blocking threads, and one of them waits for the process.
        let shutdown = std::thread::spawn(move || drop(runtime));
        testkit::eventually("the runtime has shut down", || shutdown.is_finished());
    }

    #[tokio::test]
    async fn process_that_sends_too_much_or_closes_its_output_is_ended() {
        for command in ["yes", "sleep 3600 >&-"] {
            let dir = tempfile::tempdir().unwrap();
            let limits = Limits { response_bytes: 1 << 10, ..AN_HOUR };
            let result = call_cancellable::<_, ()>(&program(dir.path(), command), CHECK, (), limits).await;
            assert!(matches!(result, Err(Error::Crashed { .. })), "{command}: {result:?}");
        }
    }

    #[test]
    fn timeouts_and_kills_are_not_crashes() {
        let crashed = |signal| Error::Crashed { status: ExitStatus::from_raw(signal).to_string() };
        let errors = [crashed(11), crashed(9), crashed(15), Error::TimedOut { limit: Duration::ZERO }];
        assert_eq!(errors.each_ref().map(Error::is_crash), [true, false, false, false]);
    }
}
