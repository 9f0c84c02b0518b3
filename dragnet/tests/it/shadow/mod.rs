//! Tests `dragnet shadow` with a real `redis-server` and kv-server.

mod commands;
mod comparisons;
mod fixture;
mod guide;
mod limits;
mod live;
mod transparency;
