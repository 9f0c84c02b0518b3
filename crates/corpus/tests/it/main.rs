//! Tests of listing and opening files in real directories, including file system edge cases.

#[cfg(test)]
mod confined;
#[cfg(test)]
mod index;
#[cfg(test)]
mod listing;
#[cfg(test)]
mod mounts;
#[cfg(test)]
mod opening;
#[cfg(test)]
mod spans;
#[cfg(test)]
mod test_dir;
