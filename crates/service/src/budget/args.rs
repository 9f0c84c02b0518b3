//! The command-line argument that sets a server's budget.

use super::MIB;

/// Below this, even ordinary requests would run one at a time.
const MIN_BYTES: usize = 32 * MIB;
const MAX_BYTES: u64 = 1 << 40;

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(id = "budget")]
pub struct Args {
    /// Memory for requests and background jobs. Beyond it, they wait or are asked to retry
    #[arg(long, env = "DRAGNET_MEMORY_BUDGET", value_name = "SIZE", default_value = "256MiB", value_parser = parse)]
    memory_budget: usize,
}

impl Args {
    /// Calls [`super::start`].
    pub fn start(self) {
        super::start(self.memory_budget);
    }
}

fn parse(text: &str) -> Result<usize, String> {
    let bytes = types::parse::size(text).map_err(|error| error.to_string())?;
    let valid = usize::try_from(bytes).ok().filter(|valid| *valid >= MIN_BYTES && bytes <= MAX_BYTES);
    valid.ok_or_else(|| "expected a size from 32MiB to 1TiB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_must_be_usable() {
        assert_eq!(parse("256MiB"), Ok(crate::budget::DEFAULT_BYTES));
        assert!(["0", "31MiB", "2048GiB", "much"].iter().all(|text| parse(text).is_err()));
    }
}
