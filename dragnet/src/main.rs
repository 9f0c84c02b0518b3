//! The multi-call binary, which contains the CLI, `dragnet up`, every program that `up` starts, and the dark-read
//! proxy.
//!
//! ```text
//! dragnet hunt list                  the CLI
//! dragnet orchestrator --dir ..      another program, selected by the first argument
//! orchestrator --dir ..              the same, selected by the name of a link to this file
//! ```
//!
//! It does not contain the Kubernetes-only programs: the operator and `statsd-filter`.

mod command_line;
mod demo;
#[cfg(test)]
mod documented;
#[cfg(test)]
mod reference;
mod site_program;
mod up;

use std::{
    ffi::{CString, OsStr, OsString},
    ops::ControlFlow,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    process::ExitCode,
};

use clap::Args as _;

type EntryPoint = fn(Vec<OsString>) -> ExitCode;

/// The programs other than the CLI.
const PROGRAMS: [(&str, EntryPoint); 7] = [
    ("kv-server", kv_server::program::run),
    ("orchestrator", orchestrator::program::run),
    ("router", router::program::run),
    ("scan-worker", scan_worker::program::run),
    ("shadow", shadow::program::run),
    ("site", site_program::run),
    ("web", web::program::run),
];

fn main() -> ExitCode {
    scanner::reset_sigchld();
    let _fork_server = match scanner::ForkServer::start_if(needs_fork_server, sandboxed::serve) {
        ControlFlow::Continue(server) => server,
        ControlFlow::Break(code) => return code,
    };
    let args: Vec<OsString> = std::env::args_os().collect();
    if let Some(name) = args.first() {
        set_process_name(name);
    }
    if let Some(code) = authoring::submission::run_if_child().or_else(|| scanner::run_if_child(sandboxed::serve)) {
        return code;
    }
    // A child of `up` sets its parent-death signal here and then executes its real program.
    if let Some(code) = service::parent_death::exec_if_child() {
        return code;
    }
    match select_program(&args) {
        Some((run, args)) => run(args),
        None => cli::program::run(&command_line::BUNDLE),
    }
}

/// Returns whether `args` run a command that may spend much of its time on starting scanners or compilers.
fn needs_fork_server(args: &[&OsStr]) -> bool {
    let [program, rest @ ..] = args else { return false };
    let mut words = rest.iter().map(|arg| arg.to_str().unwrap_or_default()).peekable();
    // Skips global options. clap would copy their environment variables to the heap.
    let mut next = || {
        while let Some(option) = words.next_if(|word| word.starts_with("--")) {
            if !option.contains('=') && !matches!(option, "--json" | "--read-bucket") {
                words.next();
            }
        }
        words.next()
    };
    Path::new(program).ends_with("yara")
        || matches!((next(), next()), (Some("scan" | "yara"), _) | (Some("rules"), Some("push" | "check")))
}

/// Returns the program that `args` selects, and the arguments to pass to it. The first argument is the program's name.
/// Returns `None` if the CLI should run instead.
fn select_program(args: &[OsString]) -> Option<(EntryPoint, Vec<OsString>)> {
    let find_program = |name: &OsStr| PROGRAMS.iter().find(|(program, _)| name == *program).map(|(_, run)| *run);
    let name = Path::new(args.first()?).file_name()?;
    if let Some(run) = find_program(name) {
        return Some((run, args.to_vec()));
    }
    // Under the name `yara` or `yarac`, the first argument is a file and must not be read as a program name.
    let args = args.get(1..).filter(|_| cli::yara::Tool::named(name).is_none())?;
    let (options, args) = args.split_at_checked(count_global_options(args))?;
    if let [help, command @ ..] = args
        && help == "help"
    {
        return Some((find_program(command.first()?)?, command.iter().cloned().chain(["--help".into()]).collect()));
    }
    // Only `web` may follow the CLI's global options, because `web login` is used like a CLI command. The options are
    // passed on to `web`, which rejects any that it does not support.
    let program = args.first().filter(|program| options.is_empty() || *program == "web")?;
    Some((find_program(program)?, [args, options].concat()))
}

/// Counts the arguments that the CLI's global options occupy at the start of `args`, including option values. The count
/// exceeds `args.len()` if the last option is missing its value.
fn count_global_options(args: &[OsString]) -> usize {
    let global = cli::args::Global::augment_args(clap::Command::new("dragnet"));
    let mut count = 0;
    while let Some(text) = args.get(count).and_then(|arg| arg.as_bytes().strip_prefix(b"--")) {
        let name = text.split(|byte| *byte == b'=').next();
        let Some(option) = global.get_arguments().find(|option| option.get_long().map(str::as_bytes) == name) else {
            break;
        };
        count += if option.get_action().takes_values() && !text.contains(&b'=') { 2 } else { 1 };
    }
    count
}

/// Sets the process name from `argv[0]`. A process started as `/proc/self/exe` would otherwise be listed as `exe`.
fn set_process_name(path: &OsStr) {
    let name = Path::new(path).file_name().and_then(|name| CString::new(name.as_bytes()).ok());
    // The name is cosmetic, so errors are ignored.
    _ = name.map(|name| rustix::thread::set_name(&name));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the arguments that the selected program receives, or `None` for the CLI.
    fn args_of(line: &str) -> Option<String> {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let (_, args) = select_program(&args)?;
        Some(args.join(OsStr::new(" ")).into_string().unwrap())
    }

    #[test]
    fn selects_program_by_link_name_or_first_argument() {
        assert_eq!(args_of("/usr/bin/kv-server --help").unwrap(), "/usr/bin/kv-server --help");
        assert_eq!(args_of("./dragnet kv-server --help").unwrap(), "kv-server --help");
        assert_eq!(args_of("orchestrator scan-worker").unwrap(), "orchestrator scan-worker");
    }

    #[test]
    fn global_options_may_precede_web() {
        assert_eq!(args_of("dragnet --tenant red web login").unwrap(), "web login --tenant red");
        assert_eq!(args_of("dragnet --tenant=web web login --user a").unwrap(), "web login --user a --tenant=web");
        assert_eq!(args_of("dragnet --json --cluster a:1 web").unwrap(), "web --json --cluster a:1");
        for line in ["dragnet --tenant web status", "dragnet --tenant", "dragnet --help web", "dragnet --json router"] {
            assert_eq!(args_of(line), None, "{line}");
        }
    }

    #[test]
    fn help_for_a_server_goes_to_that_server() {
        assert_eq!(args_of("dragnet help kv-server").unwrap(), "kv-server --help");
        assert_eq!(args_of("dragnet --json help web login").unwrap(), "web login --help");
        for line in ["dragnet help", "dragnet help scan", "yara help kv-server"] {
            assert_eq!(args_of(line), None, "{line}");
        }
    }

    #[test]
    fn fork_server_starts_after_global_options() {
        let is_needed = |line: &str| needs_fork_server(&line.split(' ').map(OsStr::new).collect::<Vec<_>>());
        assert!(is_needed("dragnet --json --cluster a:1 rules --tenant=red push dir"));
        assert!(!is_needed("dragnet --tenant scan up"));
        assert!(!is_needed("/usr/bin/orchestrator --dir scan"));
    }

    #[test]
    fn defaults_to_the_cli() {
        for line in
            ["dragnet", "dragnet status", "/opt/yara kv-server", "yarac kv-server out", "dragnet scan orchestrator"]
        {
            assert_eq!(args_of(line), None, "{line}");
        }
    }
}
