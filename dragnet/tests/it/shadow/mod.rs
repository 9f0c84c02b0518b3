//! Tests `dragnet shadow` with a real `redis-server` and kv-server.

mod comparisons;
mod fixture;
mod guide;
mod limits;
mod live;
mod transparency;
