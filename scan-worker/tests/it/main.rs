//! Integration tests that run the worker as a real process against a mock leader.

#![expect(clippy::unwrap_used, reason = "test fixtures may unwrap")]

mod archives;
mod bucket_reads;
mod buckets;
mod containers;
mod content_encoding;
mod content_index;
mod costs;
mod dataset_values;
mod disabled_rules;
mod enrichment;
mod environment;
mod fake_leader;
mod false_negatives;
mod faults;
mod fixture;
mod fuse;
mod hash_hunts;
mod health;
mod hung_storage;
mod identities;
mod indexed_archives;
mod large_files;
mod lifecycle;
mod listings;
mod look_up;
mod processes;
mod real_bucket;
mod released;
mod renames;
mod reuse;
mod sandbox;
mod scans;
mod sessions;
mod shared_slots;
mod storage_profiles;
mod throughput;
mod unchanged_etags;
mod unsettled;
mod work_stealing;
