//! Tests of the engine with the real state machine, a directory as storage, and HTTP receivers on loopback.

#![cfg(test)]

mod changes;
mod cluster;
mod failures;
mod host;
mod lanes;
mod policy;
mod selection;
mod splunk;
mod triage;
