//! Recognizes a local clamdscan that scans its standard input.
//!
//! For its standard input, clamdscan exits with 0 unless an error includes a line that it cannot parse. In a directory,
//! such a line makes it skip the remaining files. Its requests are the same, so only its arguments tell the two apart.

use std::{fs::File, io::Read as _, os::fd::OwnedFd};

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};

const MAX_COMMAND_LINE_BYTES: u64 = 64 << 10;

/// Returns whether the client is known to be such a clamdscan. On TCP, or if its process is hidden, it is not.
pub(crate) fn is_clamdscan_with_stdin(socket: &OwnedFd) -> bool {
    command_line(socket).is_some_and(|line| names_stdin(&line))
}

fn command_line(socket: &OwnedFd) -> Option<Vec<u8>> {
    let pid = getsockopt(socket, PeerCredentials).ok()?.pid();
    let mut line = Vec::new();
    File::open(format!("/proc/{pid}/cmdline")).ok()?.take(MAX_COMMAND_LINE_BYTES).read_to_end(&mut line).ok()?;
    Some(line)
}

fn names_stdin(command_line: &[u8]) -> bool {
    let mut args = command_line.split(|byte| *byte == 0);
    args.next().is_some_and(|program| program == b"clamdscan" || program.ends_with(b"/clamdscan"))
        && args.any(|arg| arg == b"-")
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::net::UnixStream};

    use super::*;

    #[test]
    fn only_clamdscan_with_standard_input_is_recognized() {
        let (socket, _peer) = UnixStream::pair().unwrap();
        assert_eq!(command_line(&OwnedFd::from(socket)), Some(fs::read("/proc/self/cmdline").unwrap()));
        for (line, expected) in [
            ("clamdscan\0--stream\0dir\0", false),
            ("/usr/bin/clamdscan\0-\0", true),
            ("clamdscan\0-\0--stream\0", true),
            ("python3\0-\0", false),
            ("", false),
        ] {
            assert_eq!(names_stdin(line.as_bytes()), expected, "{line:?}");
        }
    }
}
