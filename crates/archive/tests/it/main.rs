//! Unpacks archives that real tools have built, and compares their members with the original files.

mod cab;
mod compression;
mod content_encoding;
mod detection;
mod disk;
mod documents;
mod embedded;
mod installers;
mod iso;
mod limits;
mod mail;
mod office_encryption;
mod ole;
mod onenote;
mod packages;
mod pdf;
mod properties;
mod rar;
mod rtf;
mod sevenz;
mod squashfs;
mod support;
mod tar;
mod text;
mod unsupported;
mod zip;
