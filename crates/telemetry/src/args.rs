//! The logging flags that every process shares.

use std::fmt;
use std::str::FromStr;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

/// Logging flags, for `#[command(flatten)]` in a program's own `Args`.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Logging")]
#[group(skip)]
pub struct Args {
    /// Log filter: a level, or directives such as `info,scan_worker=debug`
    #[arg(long, visible_alias = "log-level", env = "DRAGNET_LOG", value_name = "FILTER", default_value = Filter::DEFAULT)]
    #[arg(global = true)]
    pub log: Filter,

    /// Log format [default: text on a terminal, else json]
    #[arg(long, env = "DRAGNET_LOG_FORMAT", value_name = "FORMAT", global = true)]
    pub log_format: Option<Format>,
}

impl Args {
    /// Returns the requested format. Defaults to text on a terminal and to JSON otherwise.
    pub(crate) fn format(&self, terminal: bool) -> Format {
        self.log_format.unwrap_or(if terminal { Format::Text } else { Format::Json })
    }
}

impl Default for Args {
    fn default() -> Self {
        let log = Filter { directives: Filter::DEFAULT.to_owned() };
        Self { log, log_format: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable lines, with colours on a terminal
    Text,
    /// One JSON object per line, for log collectors
    Json,
}

/// Validated log directives. Parsing them early turns a typo into a usage error instead of missing logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    directives: String,
}

impl Filter {
    /// The default filter.
    ///
    /// openraft logs every vote at `info` and every failed replication step at `warn`, which floods the log when a
    /// member is down. The orchestrator logs the important Raft events itself.
    pub const DEFAULT: &'static str = "info,openraft=error";

    pub(crate) fn to_env_filter(&self) -> EnvFilter {
        self.directives.parse().expect("from_str validated the directives")
    }
}

impl FromStr for Filter {
    type Err = ParseError;

    fn from_str(directives: &str) -> Result<Self, ParseError> {
        directives.parse::<EnvFilter>()?;
        Ok(Self { directives: directives.to_owned() })
    }
}

/// Formats the directives as written, so that a program can pass them to child processes.
impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.directives)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Program {
        #[command(flatten)]
        telemetry: Args,
    }

    #[test]
    fn default_filter_parses() {
        let defaults = Args::default();
        assert_eq!(Filter::DEFAULT.parse::<Filter>().unwrap(), defaults.log);
    }

    #[test]
    fn both_spellings_of_the_flag_are_accepted() {
        for flag in ["--log", "--log-level"] {
            let program = Program::try_parse_from(["program", flag, "warn,openraft=trace"]).unwrap();
            assert_eq!(program.telemetry.log.to_string(), "warn,openraft=trace");
        }
    }

    #[test]
    fn rejects_an_invalid_filter() {
        assert!(Program::try_parse_from(["program", "--log", "scan_worker=loud"]).is_err());
    }

    #[test]
    fn format_flag_overrides_the_default() {
        let program = Program::try_parse_from(["program", "--log-format", "json"]).unwrap();
        assert_eq!(program.telemetry.format(true), Format::Json);
        let program = Program::try_parse_from(["program", "--log-format", "text"]).unwrap();
        assert_eq!(program.telemetry.format(false), Format::Text);
    }

    #[test]
    fn default_format_is_text_only_on_a_terminal() {
        let defaults = Args::default();
        assert_eq!((defaults.format(true), defaults.format(false)), (Format::Text, Format::Json));
    }
}
