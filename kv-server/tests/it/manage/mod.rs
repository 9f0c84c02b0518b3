//! Black-box tests of the version lifecycle, with real servers, real files and injected faults.

mod changes;
mod desired_state;
mod faults;
mod fixture;
mod full_disk;
mod hung_disk;
mod kill;
mod lifecycle;
mod owned;
mod owner;
mod sidecar;
mod storage;
