//! The options that choose the reply for a file that cannot be fully scanned.

use clamd::{Answer, ReplyPolicy};

#[derive(Debug, clap::Args)]
pub(super) struct PolicyArgs {
    /// Reply for a file with a part that no known password decrypts
    #[arg(long, value_name = "REPLY", value_enum, default_value = "error")]
    on_encrypted: Choice,
    /// Reply for a file with an unsupported archive format or compression method
    #[arg(long, value_name = "REPLY", value_enum, default_value = "error")]
    on_unsupported: Choice,
    /// Reply for a file with a truncated or corrupt archive
    #[arg(long, value_name = "REPLY", value_enum, default_value = "error")]
    on_damaged: Choice,
    /// Reply for a file that exceeds a limit. One over --max-stream-size never gets OK
    #[arg(long, value_name = "REPLY", value_enum, default_value = "error")]
    on_too_large: Choice,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Choice {
    Error,
    Found,
    Ok,
}

impl PolicyArgs {
    pub(super) fn policy(&self) -> ReplyPolicy {
        let answer = |choice: Choice| match choice {
            Choice::Error => Answer::Error,
            Choice::Found => Answer::Found,
            Choice::Ok => Answer::Ok,
        };
        ReplyPolicy {
            encrypted: answer(self.on_encrypted),
            unsupported: answer(self.on_unsupported),
            damaged: answer(self.on_damaged),
            too_large: answer(self.on_too_large),
        }
    }
}
