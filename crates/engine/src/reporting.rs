//! libyara reporting options and limits, for uses other than hunts.

use yara::{ScanFlags, Yara};

use crate::ModuleData;

/// Reporting options for a scan. Hunts use the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reporting {
    /// Report only a pattern's first match, unless the condition needs more.
    pub first_matches: bool,
    /// Report the rules that do not match instead of those that do.
    pub unmatched: bool,
    /// Report every match, without a memory limit.
    pub every_match: bool,
    /// Extra input for modules. libyara keeps pointers into it.
    pub module_data: &'static [ModuleData],
}

impl Reporting {
    pub(crate) fn flags(self) -> ScanFlags {
        // Without one of these flags, the bindings convert every rule to a Rust value, which is 5 times slower.
        let rules =
            if self.unmatched { ScanFlags::REPORT_RULES_NOT_MATCHING } else { ScanFlags::REPORT_RULES_MATCHING };
        if self.first_matches { rules | ScanFlags::FAST_MODE } else { rules }
    }
}

/// A guard that keeps libyara's process-wide limits in effect until it is dropped.
pub struct LibyaraLimits {
    _yara: Yara,
}

impl std::fmt::Debug for LibyaraLimits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LibyaraLimits").finish_non_exhaustive()
    }
}

/// Sets libyara's process-wide limits. `None` keeps the default. Call this before compiling any rules.
pub fn set_limits(stack_slots: Option<u32>, patterns_per_rule: Option<u32>) -> Result<LibyaraLimits, String> {
    let failed = |error: yara::YaraError| format!("failed to set libyara's limits: {}", error.kind);
    let yara = Yara::new().map_err(failed)?;
    if let Some(slots) = stack_slots {
        yara.set_configuration_stack_size(slots).map_err(failed)?;
    }
    if let Some(patterns) = patterns_per_rule {
        yara.set_configuration_max_strings_per_rule(patterns).map_err(failed)?;
    }
    Ok(LibyaraLimits { _yara: yara })
}
