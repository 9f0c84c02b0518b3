//! Compiles rules and scans bytes with libyara or YARA-X.
//!
//! Several rulesets compile into one program, so a file is read once for all of them. Each hit identifies its ruleset.
//! Callers use `rules::Owners` to decide whether a hit becomes a finding. Callers also open the files, start processes
//! and limit memory.
//!
//! Each engine has a few limits of its own, which depend only on the rules and the bytes. For example, a pattern stops
//! matching after 1 million matches in one file.

mod bytes;
mod check;
mod check_units;
mod compile;
mod confirm;
mod confirm_libyara;
mod cost;
mod cpu_clock;
mod cross_file_refs;
mod deadline;
mod definitions;
mod describe;
mod dialect;
mod externals;
mod filetype;
mod filetype_thor;
mod full_program;
mod groups;
mod guide;
mod headers;
mod heap;
mod host_path;
mod lazy_externals;
mod magic;
mod messages;
mod mmap;
mod module_fields;
mod modules;
mod offer;
mod prefiltered_scan;
mod program;
mod program_cache;
mod raw_compiler;
mod read_buffer;
mod reporting;
mod scan;
mod self_check;
mod skip;
mod slow_units;
mod time_limit;
mod trace;
mod yara_x;

pub use bytes::{is_mapped, with_contents};
pub use check::{check, check_each, describe_warnings, summarize};
pub use check_units::{MAX_DEFERRED_BYTES, check_units};
pub use compile::{CompileFailure, Compiled, Part, PartFailure, compile};
pub use cost::UnitCost;
pub use cpu_clock::CpuInstant;
pub use cross_file_refs::add_include_hints;
pub use definitions::{DefinitionsError, check_definitions};
pub use describe::describe;
pub use externals::{EXTERNALS, EnrichmentVars, External, ExternalKind, FileVars, uses_owner};
pub use headers::{Header, HeaderError, read_headers};
pub use heap::{keep_freed_memory, reserve_heap};
pub use messages::{Message, Variable, messages, messages_of_each, statistics, variables};
pub use mmap::Mapped;
pub use modules::{ModuleData, module_names};
pub use offer::YaraXOffer;
pub use prefiltered_scan::ProgramScanner;
pub use program::{FalseNegative, PrefilterMode, Program, ProgramPart, RuleFailure};
pub use read_buffer::ReadBuffer;
pub use reporting::{LibyaraLimits, Reporting, set_limits};
pub use scan::{
    Hit, MAX_MATCH_BYTES_PER_FILE, MAX_MATCH_DATA, MAX_MATCHES_PER_RULE, MetadataValue, PatternMatch, ScanError,
    Scanner,
};
pub use skip::skip_invalid;
pub use time_limit::TimeLimit;
pub use trace::{TraceOptions, trace, trace_file};

pub use crate::yara_x::{Preload, SavedProgram, start_yara_x_timer, with_search_method};

/// Returns the version of an engine.
pub const fn version_of(engine: types::Engine) -> &'static str {
    match engine {
        types::Engine::Libyara => engine_version(),
        types::Engine::YaraX => ::yara_x::VERSION,
    }
}

/// Returns the version of the linked libyara.
pub const fn engine_version() -> &'static str {
    env!("DRAGNET_LIBYARA_VERSION")
}
