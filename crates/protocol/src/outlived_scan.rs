//! Describes a scan that takes longer than its workers live.

use crate::{
    text::{count, elapsed, plural},
    v1::OutlivedScan,
};

impl OutlivedScan {
    /// Returns a sentence that names the segment, its attempts and the remedy.
    pub fn describe(&self, corpus: &str) -> String {
        let Self { segment, files, bytes, returned, longest_ms, other_segments } = *self;
        let size = format!("{}, {} MiB", plural(files.into(), "file"), count(bytes.div_ceil(1 << 20)));
        let others = match other_segments {
            0 => String::new(),
            count => format!(" and {}", plural(count.into(), "other segment")),
        };
        format!(
            "the workers of corpus {corpus} do not live long enough to scan segment {segment} ({size}){others}: {} \
             stopped after at most {}, and each started from the beginning; keep a worker running for longer, or \
             raise its --drain-timeout (drainTimeout in a ScanWorker)",
            plural(returned.into(), "worker"),
            elapsed(longest_ms),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_names_the_segment_the_attempts_and_the_remedy() {
        let scan =
            OutlivedScan { segment: 7, files: 1, bytes: 30 << 30, returned: 4, longest_ms: 600_000, other_segments: 2 };
        assert_eq!(
            scan.describe("hosts"),
            "the workers of corpus hosts do not live long enough to scan segment 7 (1 file, 30,720 MiB) and 2 other \
             segments: 4 workers stopped after at most 10 minutes, and each started from the beginning; keep a worker \
             running for longer, or raise its --drain-timeout (drainTimeout in a ScanWorker)"
        );
    }
}
