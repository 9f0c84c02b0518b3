//! Unpacks archives that real tools have built, and compares their members with the original files.

mod cab;
mod compression;
mod detection;
mod iso;
mod limits;
mod mail;
mod ole;
mod packages;
mod properties;
mod rar;
mod sevenz;
mod support;
mod tar;
mod unsupported;
mod zip;
