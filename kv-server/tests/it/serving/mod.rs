//! Tests for request handling, including with misbehaving clients.

mod authentication;
mod clusters;
mod commands;
mod connections;
mod datasets;
mod fixture;
mod hostile;
mod keyspace;
mod metrics;
mod read_pool;
mod tracking;
