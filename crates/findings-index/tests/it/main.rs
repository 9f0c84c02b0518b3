//! Integration tests for the indexes of findings.

#[cfg(test)]
mod files;
#[cfg(test)]
mod fingerprint;
#[cfg(test)]
mod hosts;
#[cfg(test)]
mod inbox;
#[cfg(test)]
mod indicators;
#[cfg(test)]
mod lifecycle;
#[cfg(test)]
mod model;
#[cfg(test)]
mod notes;
#[cfg(test)]
mod outlines;
#[cfg(test)]
mod policy;
#[cfg(test)]
mod rule_index;
#[cfg(test)]
mod sample;
#[cfg(test)]
mod summary;
