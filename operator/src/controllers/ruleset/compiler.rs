//! Compiles rules and splits them into groups (units), in sandboxed child processes.
//!
//! Any user who can create a YaraRuleset can feed input to libyara, a C library. Child processes protect the operator
//! from its crashes, endless loops and excessive memory use.
//!
//! Each child gets only a share of the container's memory, because Kubernetes kills a whole container that exceeds its
//! limit. If a child dies, its task is retried once with all shares combined.
//!
//! A child is sandboxed like a scanner and cannot open files, such as the operator's token. If the sandbox is
//! unavailable, no rules are compiled.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode, time::Duration};

use engine::YaraXOffer;
use rules::{Definition, Dropped, LoadedSource, Problem, Severity};
use scanner::compiler::{self, Limits};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use telemetry::exit;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use types::{Conventions, Digest, Engine, RulesetArtifact, RulesetSource};

use super::{
    compile_queue::{CompileQueue, NamespaceGuard},
    options::CompileOptions,
};

/// The operation of a compiler process that checks whether the rules compile.
pub const CHECK_OPERATION: &str = "operator-check";
/// The operation of a compiler process that splits the sources into rules that can run separately.
const SPLIT_OPERATION: &str = "operator-split";
/// Timeout of a compiler child process. Compiling 10,000 rules takes only seconds.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent compiler processes. Each uses up to two cores, and several hundred MB for very large
/// rulesets.
const MAX_CHILDREN: u32 = 2;
/// Part of the container's memory that is reserved for the operator itself.
const RESERVED_MIB: u64 = 128;
/// Maximum size of an artifact as JSON: the gRPC message limit minus 64 KiB for the message's other fields. Even the
/// largest valid rulesets fit.
const MAX_ARTIFACT_BYTES: usize = protocol::MAX_MESSAGE_BYTES - (64 << 10);
/// Maximum time that a reconcile waits for another compilation in the same namespace. The reconcile is then requeued,
/// so that it does not hold up other namespaces.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// The compiler's result. If `problems` is not empty, the rules must not be used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompileReport {
    pub(crate) warnings: Vec<Problem>,
    pub(crate) problems: Vec<Problem>,
    /// The reason why each skipped rule or other statement was skipped, for the status.
    pub(crate) skipped: Vec<Problem>,
    /// The skipped rules and statements, grouped by YARA namespace, for [`remove_dropped`].
    pub(crate) dropped: BTreeMap<String, Vec<Dropped>>,
    /// Variables in the spec that no rule uses.
    pub(crate) unused: Vec<String>,
    /// The warning about rules that need other conventions.
    #[serde(default)]
    pub(crate) needs_thor: Option<String>,
    /// Set if some of the invalid or skipped rules need YARA-X.
    #[serde(default)]
    pub(crate) yara_x: Option<YaraXOffer>,
    /// Digest of the rules as they will be pushed, or `None` if they are invalid.
    pub(crate) digest: Option<Digest>,
}

impl CompileReport {
    /// Returns the warning about rules that need other conventions. The remedy is first, because long warnings are cut.
    pub(crate) fn conventions_warning(&self) -> Option<String> {
        self.needs_thor.as_ref().map(|warning| format!("set spec.conventions to thor, because {warning}"))
    }

    /// Returns the advice to change the engine, if some rules need YARA-X.
    pub(crate) fn engine_advice(&self) -> Option<String> {
        self.yara_x.map(|offer| offer.describe("spec.engine: yara-x"))
    }
}

/// The input of a compiler child process.
type Request = (Vec<RulesetSource>, CompileOptions);

/// A failure to get a result from the compiler.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The compiler could not be started, or its response could not be read.
    #[error(transparent)]
    Process(compiler::Error),
    /// The compiler crashed, most likely because of these rules.
    #[error("the compiler crashed on these rules ({status}){}", memory_hint(*.memory_mib))]
    Crashed { status: String, memory_mib: Option<u64> },
    #[error("{cause}")]
    Rejected { cause: String },
    #[error("rules cannot be compiled without the sandbox: {cause}")]
    NoSandbox { cause: String },
    #[error("compiling these rules timed out after {} s", .after.as_secs())]
    Timeout { after: Duration },
}

impl Error {
    /// Converts the failure of a process that had `memory_mib` of memory.
    fn from_process(error: compiler::Error, memory_mib: Option<u64>) -> Self {
        use compiler::Error::{Crashed, Decode, Encode, Io, Refused, Start, TimedOut};
        match error {
            Crashed { status } => Self::Crashed { status, memory_mib },
            Refused { reason } => Self::NoSandbox { cause: reason },
            TimedOut { limit } => Self::Timeout { after: limit },
            Start(_) | Io(_) | Encode(_) | Decode(_) => Self::Process(error),
        }
    }

    /// Returns whether the compiler crashed.
    pub(crate) fn is_crash(&self) -> bool {
        matches!(self, Self::Crashed { .. })
    }

    /// Returns whether the rules caused the error, so that a retry cannot help.
    pub(crate) fn is_caused_by_rules(&self) -> bool {
        match self {
            Self::Crashed { .. } | Self::Rejected { .. } | Self::Timeout { .. } => true,
            Self::Process(_) | Self::NoSandbox { .. } => false,
        }
    }
}

fn memory_hint(memory_mib: Option<u64>) -> String {
    let send = |mib| {
        format!(
            ", perhaps because they need more than {mib} MiB of memory: divide them among several YaraRulesets, or \
             raise resources.limits.memory in the operator's chart"
        )
    };
    memory_mib.map(send).unwrap_or_default()
}

/// The output of a compiler process. The process counts towards the concurrency limit until this value is dropped, so
/// outputs cannot pile up in memory.
#[derive(Debug)]
pub(crate) struct Output<'a> {
    pub(crate) bytes: Vec<u8>,
    _permits: SemaphorePermit<'a>,
}

/// Runs compiler child processes with limited concurrency.
#[derive(Debug)]
pub struct Compiler {
    program: PathBuf,
    permits: Semaphore,
    queue: CompileQueue,
    /// Memory limit for all compiler processes together. `None` means unlimited.
    memory_mib: Option<u64>,
}

impl Compiler {
    /// Creates a compiler that runs `program`, the operator's own executable, which calls [`run_if_child`].
    /// `container_mib` is the container's memory limit.
    pub fn new(program: PathBuf, container_mib: Option<u64>) -> Self {
        let memory_mib = container_mib.map(|all| all.saturating_sub(RESERVED_MIB).max(RESERVED_MIB));
        Self {
            program,
            permits: Semaphore::new(MAX_CHILDREN as usize),
            queue: CompileQueue::new(LOCK_TIMEOUT),
            memory_mib,
        }
    }

    /// Acquires the lock that limits a namespace to one compilation at a time. Returns `None` if another compilation
    /// holds the lock for too long. The caller should then requeue.
    pub(crate) async fn lock_namespace(&self, namespace: &str) -> Option<NamespaceGuard> {
        self.queue.acquire(namespace).await
    }

    pub(crate) async fn check(
        &self,
        sources: &[RulesetSource],
        options: &CompileOptions,
    ) -> Result<CompileReport, Error> {
        let (report, _permits) = self.run(CHECK_OPERATION, sources, options).await?;
        Ok(report)
    }

    /// Checks the rules with a timeout that includes the wait for other checks and the retry.
    pub(crate) async fn check_with_timeout(
        &self,
        time_limit: Duration,
        sources: &[RulesetSource],
        options: &CompileOptions,
    ) -> Result<CompileReport, Error> {
        timeout(time_limit, self.check(sources, options)).await.unwrap_or(Err(Error::Timeout { after: time_limit }))
    }

    /// Returns the ruleset artifact as JSON. The sources must compile; see [`remove_dropped`].
    pub(crate) async fn split(&self, sources: &[RulesetSource], options: &CompileOptions) -> Result<Output<'_>, Error> {
        let (json, permits) = self.run::<Result<String, String>>(SPLIT_OPERATION, sources, options).await?;
        let json = json.map_err(|cause| Error::Rejected { cause })?;
        Ok(Output { bytes: json.into_bytes(), _permits: permits })
    }

    /// Runs `operation` with one share of the memory, and again with all of it if the process crashes.
    async fn run<A: DeserializeOwned + Send + 'static>(
        &self,
        operation: &str,
        sources: &[RulesetSource],
        options: &CompileOptions,
    ) -> Result<(A, SemaphorePermit<'_>), Error> {
        let shared = self.memory_mib.map(|all| all / u64::from(MAX_CHILDREN));
        match self.run_limited(1, shared, operation, sources, options).await {
            Err(Error::Crashed { .. }) if self.memory_mib.is_some() => {
                self.run_limited(MAX_CHILDREN, self.memory_mib, operation, sources, options).await
            }
            result => result,
        }
    }

    /// Runs one compiler child process. Time spent waiting for other rulesets' compilations does not count towards the
    /// timeout.
    ///
    /// Dropping the future returns the permits, so it must also kill the process whose memory they stand for.
    async fn run_limited<A: DeserializeOwned + Send + 'static>(
        &self,
        permits: u32,
        memory_mib: Option<u64>,
        operation: &str,
        sources: &[RulesetSource],
        options: &CompileOptions,
    ) -> Result<(A, SemaphorePermit<'_>), Error> {
        let permits = self.permits.acquire_many(permits).await.expect("the semaphore is never closed");
        let limits = Limits {
            time: COMPILE_TIMEOUT,
            memory_bytes: memory_mib.map_or(u64::MAX, |mib| mib << 20),
            // `split` reports an oversized artifact itself. This limit also holds for a compromised process.
            response_bytes: protocol::MAX_MESSAGE_BYTES as u64,
        };
        let request: Request = (sources.to_vec(), options.clone());
        match compiler::call_cancellable(&self.program, operation, request, limits).await {
            Ok(response) => Ok((response, permits)),
            Err(error) => Err(Error::from_process(error, memory_mib)),
        }
    }
}

/// Runs this process as a child of [`Compiler`] if it was started as one. Otherwise returns `None`.
pub fn run_if_child() -> Option<ExitCode> {
    compiler::serve_if_child(CHECK_OPERATION, serve_check)
        .or_else(|| compiler::serve_if_child(SPLIT_OPERATION, serve_split))
}

fn serve_check((sources, options): Request) -> CompileReport {
    let definitions = options.definitions().expect("`from_spec` has checked the variables");
    let report = compile(options.engine, options.conventions, sources, &definitions, options.skip_invalid);
    // libyara reports a lack of memory as an error in the rules. Crash instead, so that the operator retries with more
    // memory, and does not reject or skip a valid rule.
    let is_out_of_memory = |problem: &Problem| problem.message.to_lowercase().contains("enough memory");
    if report.problems.iter().chain(&report.skipped).any(is_out_of_memory) {
        exit::now(exit::FAILURE);
    }
    report
}

fn serve_split((sources, options): Request) -> Result<String, String> {
    let definitions = options.definitions().expect("`from_spec` has checked the variables");
    split(options.engine, options.conventions, sources, &definitions, MAX_ARTIFACT_BYTES)
}

/// Returns the artifact as JSON of at most `max_bytes`, or the reason why the Orchestrator would reject it.
fn split(
    engine: Engine,
    conventions: Conventions,
    mut sources: Vec<RulesetSource>,
    definitions: &[Definition],
    max_bytes: usize,
) -> Result<String, String> {
    rules::substitute_variables(&mut sources, definitions);
    let artifact = rules::with_conventions(rules::split_for(engine, sources), conventions);
    artifact.validate().map_err(|error| error.to_string())?;
    let json = serde_json::to_string(&artifact).expect("strings and numbers always serialize to JSON");
    if json.len() > max_bytes {
        let cause = "the split rules exceed the Orchestrator's size limit; divide them among several YaraRulesets";
        return Err(cause.to_owned());
    }
    Ok(json)
}

fn compile(
    engine: Engine,
    conventions: Conventions,
    mut sources: Vec<RulesetSource>,
    definitions: &[Definition],
    skip_invalid: bool,
) -> CompileReport {
    let loaded: Vec<_> = sources.iter().map(LoadedSource::from_source).collect();
    let skipped = if skip_invalid { engine::skip_invalid(engine, &loaded, definitions) } else { Vec::new() };
    let mut dropped = BTreeMap::new();
    // The remaining text is not kept. A push reads the sources again, so the digest must come from `remove_dropped`.
    let can_skip = skip_invalid && rules::keep_valid(&loaded, &skipped, Vec::new(), str::to_owned).is_ok();
    let mut found = if can_skip {
        let (parts, warnings): (Vec<_>, Vec<_>) = skipped.into_iter().map(|it| (it.dropped, it.warnings)).unzip();
        let namespaces = sources.iter().map(|source| source.namespace.clone());
        dropped.extend(namespaces.zip(parts).filter(|(_, parts)| !parts.is_empty()));
        warnings
    } else {
        // If no rule is left, the errors are those of a ruleset without `skipInvalid`.
        engine::check_each(engine, &loaded, definitions)
    };
    let Ok(yara_x) = YaraXOffer::find(engine, &loaded, &mut found, |engine, sources| {
        Ok::<_, !>(engine::check_each(engine, sources, definitions))
    });
    drop(loaded);
    match engine::summarize(found) {
        Ok(warnings) => {
            remove_dropped(&mut sources, &dropped);
            let unused =
                rules::substitute_variables(&mut sources, definitions).into_iter().map(str::to_owned).collect();
            let artifact = rules::with_conventions(RulesetArtifact::new(engine, sources, Vec::new()), conventions);
            let skipped_problems = dropped.values().flatten().map(with_rule_name).collect();
            let yara_x =
                YaraXOffer::from_messages(dropped.values().flatten().map(|part| part.problem.message.as_str()));
            CompileReport {
                warnings,
                problems: Vec::new(),
                skipped: skipped_problems,
                dropped,
                unused,
                needs_thor: rules::thor_warning(&artifact),
                yara_x,
                digest: Some(artifact.digest()),
            }
        }
        Err(all) => {
            let (problems, warnings) = all.into_iter().partition(|problem| problem.severity == Severity::Error);
            CompileReport { warnings, problems, yara_x, ..CompileReport::default() }
        }
    }
}

fn with_rule_name(Dropped { rule, problem, .. }: &Dropped) -> Problem {
    match rule {
        Some(rule) => Problem { message: format!("rule {rule}: {}", problem.message), ..problem.clone() },
        None => problem.clone(),
    }
}

/// Removes the skipped rules and statements from the sources, and records in each source what was removed. `dropped` is
/// keyed by YARA namespace.
pub(crate) fn remove_dropped(sources: &mut [RulesetSource], dropped: &BTreeMap<String, Vec<Dropped>>) {
    for source in sources {
        if let Some(dropped) = dropped.get(&source.namespace) {
            *source = LoadedSource::from_source(source).without(dropped, str::to_owned).into_source();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: &str) -> RulesetSource {
        RulesetSource { namespace: "web".into(), text: text.into() }
    }

    fn compile_plain(sources: &[RulesetSource], skip_invalid: bool) -> CompileReport {
        compile(Engine::Libyara, Conventions::Dragnet, sources.to_vec(), &[], skip_invalid)
    }

    #[test]
    fn error_has_line_and_column() {
        let report = compile_plain(&[source("rule a {\n  condition: nonsense\n}")], false);
        let problem = &report.problems[0];
        assert_eq!((problem.file.as_str(), problem.line, problem.column), ("web.yar", 2, 14), "{problem:?}");
    }

    #[test]
    fn good_rules_have_no_problems() {
        assert_eq!(compile_plain(&[source("rule a { condition: true }")], false).problems, []);
    }

    #[test]
    fn rules_that_need_yara_x_get_advice_also_if_they_are_skipped() {
        let sources = [source("rule a { condition: true } rule b { condition: filesize > 1_000 }")];
        for skip_invalid in [false, true] {
            let advice = compile_plain(&sources, skip_invalid).engine_advice().unwrap();
            assert!(advice.ends_with("use spec.engine: yara-x"), "{advice}");
        }
        assert_eq!(compile_plain(&[source("rule a { condition: nope }")], false).engine_advice(), None);
    }

    #[test]
    fn skip_invalid_keeps_the_rules_that_compile() {
        let good = source("rule a { condition: true }");
        let bad =
            |namespace: &str| RulesetSource { namespace: namespace.into(), ..source("rule b { condition: nope }") };
        let mut all = [good.clone(), bad("x"), bad("y")];
        let rejected = compile_plain(&all, false);
        assert_eq!((rejected.problems.len(), rejected.skipped.len(), rejected.digest), (2, 0, None));
        let accepted = compile_plain(&all, true);
        let files: Vec<_> = accepted.skipped.iter().map(|it| it.file.as_str()).collect();
        assert_eq!((accepted.problems.len(), files), (0, vec!["x.yar", "y.yar"]));
        remove_dropped(&mut all, &accepted.dropped);
        let pushed = rules::split(all.into());
        assert_eq!((Some(pushed.digest()), pushed.units.len()), (accepted.digest, 1));
        assert_eq!(types::SkippedSource::from_sources(&pushed.sources).len(), 2);
        assert_eq!(compile_plain(&[bad("x")], true).problems.len(), 1, "no valid rule remains");
    }

    #[test]
    fn only_the_invalid_rule_and_its_dependants_are_skipped() {
        let mut sources = [source("rule a { condition: true }\nrule b { condition: ( }\nrule c { condition: not b }")];
        let report = compile_plain(&sources, true);
        let named: Vec<_> = report.skipped.iter().map(|problem| (problem.line, &problem.message[..7])).collect();
        assert_eq!((named, report.problems.len()), (vec![(2, "rule b:"), (3, "rule c:")], 0));
        remove_dropped(&mut sources, &report.dropped);
        let pushed = rules::split(sources.into());
        assert_eq!((Some(pushed.digest()), pushed.units.len()), (report.digest, 1));
        assert_eq!(pushed.units[0].rules, ["a"]);
    }

    #[test]
    fn changing_the_engine_changes_the_digest_of_the_pushed_rules() {
        let sources = vec![source("rule a { condition: filesize > 3 }")];
        let digests = Engine::ALL.map(|engine| {
            let json = split(engine, Conventions::Thor, sources.clone(), &[], MAX_ARTIFACT_BYTES).unwrap();
            let pushed: RulesetArtifact = serde_json::from_str(&json).unwrap();
            let report = compile(engine, Conventions::Thor, sources.clone(), &[], false);
            assert_eq!((pushed.engine, Some(pushed.digest())), (engine, report.digest));
            pushed.digest()
        });
        assert_ne!(digests[0], digests[1]);
    }

    #[test]
    fn variables_of_the_spec_are_part_of_the_rules() {
        let definition = |text: &str| text.parse::<Definition>().unwrap();
        let rules = vec![source("rule a { condition: level > 3 }")];
        assert_eq!(compile(Engine::Libyara, Conventions::Dragnet, rules.clone(), &[], false).problems.len(), 1);
        let compile_with = |level| {
            compile(
                Engine::Libyara,
                Conventions::Dragnet,
                rules.clone(),
                &[definition(level), definition("other=x")],
                false,
            )
        };
        assert_eq!(
            (compile_with("level=4").problems.len(), compile_with("level=4").unused),
            (0, vec!["other".to_owned()])
        );
        assert_ne!(compile_with("level=4").digest, compile_with("level=5").digest);
    }

    /// The tests of `dragnet` expect the same digest from the CLI, the web server and a feed.
    #[tokio::test]
    async fn partly_broken_rules_have_the_same_digest_as_in_other_front_ends() {
        let testdata = testkit::package_path("../dragnet/testdata");
        let read = |path: &str| std::fs::read_to_string(testdata.join(path)).unwrap();
        let inline = ["broken.yar", "mixed.yar", "valid.yar"]
            .map(|name| serde_json::json!({ "name": name, "inline": read(&format!("partly-broken/{name}")) }));
        let spec = serde_json::from_value(serde_json::json!({ "sources": inline, "skipInvalid": true })).unwrap();
        let options = CompileOptions::from_spec(&spec).unwrap();
        let mut sources = specs::sources::gather_inline(&spec.sources, true).unwrap().sources;

        let compiler = Compiler::new(testkit::workspace_program("operator"), None);
        let report = compiler.check(&sources, &options).await.unwrap();
        remove_dropped(&mut sources, &report.dropped);
        let output = compiler.split(&sources, &options).await.unwrap();
        let pushed: RulesetArtifact = serde_json::from_slice(&output.bytes).unwrap();

        let expected: Digest = read("partly-broken.digest").trim().parse().unwrap();
        assert_eq!((report.digest, pushed.digest()), (Some(expected), expected));
    }

    #[test]
    fn oversized_artifact_is_rejected() {
        let sources = vec![source("rule a { condition: true }")];
        let split_within = |max_bytes| split(Engine::Libyara, Conventions::Dragnet, sources.clone(), &[], max_bytes);
        let bytes = split_within(usize::MAX).unwrap().len();
        assert_eq!(split_within(bytes).unwrap().len(), bytes);
        assert!(split_within(bytes - 1).unwrap_err().contains("divide them among several YaraRulesets"));
    }

    #[test]
    fn missing_sandbox_is_not_blamed_on_the_rules() {
        let error = Error::from_process(compiler::Error::Refused { reason: "no seccomp".to_owned() }, None);
        assert_eq!(error.to_string(), "rules cannot be compiled without the sandbox: no seccomp");
        assert!(!error.is_caused_by_rules());
    }

    #[tokio::test]
    async fn crash_is_distinguished_from_a_missing_compiler() {
        let crashed = Compiler::new("/bin/false".into(), Some(512))
            .check(&[source("x")], &CompileOptions::default())
            .await
            .unwrap_err();
        assert!(
            matches!(crashed, Error::Crashed { memory_mib: Some(384), .. }) && crashed.is_caused_by_rules(),
            "{crashed}"
        );
        assert!(crashed.to_string().contains("more than 384 MiB of memory"), "{crashed}");
        let missing = Compiler::new("/no/such/program".into(), None)
            .check(&[source("x")], &CompileOptions::default())
            .await
            .unwrap_err();
        assert!(
            matches!(missing, Error::Process(compiler::Error::Start(_))) && !missing.is_caused_by_rules(),
            "{missing}"
        );
    }
}
