//! The clap definitions of `dragnet yara` and `dragnet yarac`.

use std::ffi::OsString;

use anyhow::Result;

use crate::yara::{self, Invocation, Tool};

/// Exists only for the help text. [`crate::yara`] parses its own arguments and runs before clap.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_flag = true,
    after_help = "\
`dragnet yara --help` lists the options, which are the same as yara's. A link to dragnet that is named `yara` behaves \
like `dragnet yara`, so existing scripts work unchanged.

Examples:
  dragnet yara -s my-rules.yar /usr/bin/env
  dragnet yara -r -p 8 my-rules.yar /srv/samples
  ln -s /usr/local/bin/dragnet yara"
)]
pub struct Args {
    /// Arguments as for yara: options, rule files, and a file or directory to scan
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENT")]
    pub args: Vec<OsString>,
}

/// Exists only for the help text, like [`Args`].
#[derive(Debug, clap::Args)]
#[command(
    disable_help_flag = true,
    after_help = "\
`dragnet yarac --help` lists the options, which are the same as yarac's. A link to dragnet that is named `yarac` \
behaves like `dragnet yarac`. Only Dragnet can read the compiled rules.

Example:
  dragnet yarac my-rules.yar rules.bin && dragnet yara -C rules.bin /usr/bin/env"
)]
pub struct YaracArgs {
    /// Arguments as for yarac: options, rule files, and the output file
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENT")]
    pub args: Vec<OsString>,
}

impl Args {
    pub fn run(self) -> Result<()> {
        yara::run(&Invocation { tool: Tool::Yara, args: self.args })
    }
}

impl YaracArgs {
    pub fn run(self) -> Result<()> {
        yara::run(&Invocation { tool: Tool::Yarac, args: self.args })
    }
}
