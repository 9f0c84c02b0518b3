//! Parses clamd's commands and streams.
//!
//! A command starts with `z` and ends with NUL, or starts with `n` and ends with a newline. Its reply ends in the same
//! way. A stream is a series of chunks, each after its length as a big-endian `u32`, and ends with the length 0.

use std::{
    ffi::OsStr,
    io::{self, BufRead, ErrorKind, Read as _, Write},
    os::unix::ffi::OsStrExt as _,
    path::PathBuf,
};

/// More than the length of any command's name.
const MAX_NAME_BYTES: usize = 32;
/// Enough for a name and a path of `PATH_MAX` bytes.
const MAX_COMMAND_BYTES: usize = MAX_NAME_BYTES + 4096;

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Command {
    Ping,
    Version,
    VersionCommands,
    Stats,
    Reload,
    Stream,
    Descriptor,
    Scan {
        path: PathBuf,
        matches: Matches,
    },
    StartSession,
    EndSession,
    /// The start of an unsupported, misplaced or unfinished command.
    Unknown(String),
}

/// The matches that a reply lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Matches {
    /// The reply has one line, even for a directory.
    First,
    FirstPerFile,
    All,
}

#[derive(Debug)]
pub(crate) enum StreamError {
    TooLong,
    /// The client closed the connection or timed out.
    Incomplete,
    Write(io::Error),
}

/// Reads a command, and returns it with the byte that must end its reply.
pub(crate) fn read_command(input: &mut impl BufRead, is_session: bool) -> io::Result<(Command, u8)> {
    let received = input.fill_buf()?;
    let terminator = match received.first().ok_or(ErrorKind::UnexpectedEof)? {
        b'z' => 0,
        b'n' => b'\n',
        // Exim and others still use the old form, which has no prefix and may have no terminator.
        _ => {
            // Only the byte that carries a descriptor may follow such a command.
            let length = if received.starts_with(b"FILDES\n") { b"FILDES\n".len() } else { received.len() };
            let text = received[..length].strip_suffix(b"\n").unwrap_or(received);
            let command = parse(text, is_session)
                .filter(|it| length <= MAX_COMMAND_BYTES && !matches!(it, Command::Stream | Command::StartSession))
                .unwrap_or_else(|| unknown(text));
            input.consume(length);
            return Ok((command, b'\n'));
        }
    };
    let mut line = Vec::new();
    // A command that times out gets a reply too, because some clients take silence for OK.
    let read = input.take(MAX_COMMAND_BYTES as u64).read_until(terminator, &mut line);
    let text = read.ok().and(line[1..].strip_suffix(&[terminator]));
    let command = text.and_then(|text| parse(text, is_session));
    Ok((command.unwrap_or_else(|| unknown(text.unwrap_or(&line[1..]))), terminator))
}

fn unknown(text: &[u8]) -> Command {
    Command::Unknown(String::from_utf8_lossy(text[..text.len().min(MAX_NAME_BYTES)].trim_ascii_end()).into_owned())
}

fn parse(text: &[u8], is_session: bool) -> Option<Command> {
    Some(match text.trim_ascii_end() {
        b"PING" => Command::Ping,
        b"VERSION" => Command::Version,
        b"VERSIONCOMMANDS" => Command::VersionCommands,
        b"STATS" => Command::Stats,
        b"INSTREAM" => Command::Stream,
        b"FILDES" => Command::Descriptor,
        b"RELOAD" if !is_session => Command::Reload,
        b"IDSESSION" if !is_session => Command::StartSession,
        b"END" if is_session => Command::EndSession,
        _ => parse_scan(text, is_session)?,
    })
}

/// Parses a command with a path. The path is not trimmed, because it would then name another file.
fn parse_scan(text: &[u8], is_session: bool) -> Option<Command> {
    let mut parts = text.splitn(2, |byte| *byte == b' ');
    let matches = match parts.next()? {
        b"SCAN" => Matches::First,
        // A session allows only one line per request.
        b"CONTSCAN" | b"MULTISCAN" if !is_session => Matches::FirstPerFile,
        b"ALLMATCHSCAN" if !is_session => Matches::All,
        _ => return None,
    };
    Some(Command::Scan { path: OsStr::from_bytes(parts.next()?).into(), matches })
}

/// Copies a stream's content to `output`, and returns its size. Fails before the chunk that would exceed `max_bytes`.
pub(crate) fn read_stream(
    input: &mut impl BufRead,
    output: &mut impl Write,
    max_bytes: u64,
) -> Result<u64, StreamError> {
    let mut size = 0_u64;
    loop {
        let mut header = [0; size_of::<u32>()];
        input.read_exact(&mut header).map_err(|_| StreamError::Incomplete)?;
        let mut chunk = input.take(u32::from_be_bytes(header).into());
        if chunk.limit() == 0 {
            return output.flush().map(|()| size).map_err(StreamError::Write);
        }
        size = size.checked_add(chunk.limit()).filter(|size| *size <= max_bytes).ok_or(StreamError::TooLong)?;
        while chunk.limit() > 0 {
            let bytes = chunk.fill_buf().ok().filter(|bytes| !bytes.is_empty()).ok_or(StreamError::Incomplete)?;
            output.write_all(bytes).map_err(StreamError::Write)?;
            let length = bytes.len();
            chunk.consume(length);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] = b"\0\0\0\x02ab\0\0\0\x01c\0\0\0\0";

    #[test]
    fn commands_end_as_their_prefix_says() {
        for (text, expected) in [
            ("zINSTREAM\0", (Command::Stream, 0)),
            ("nIDSESSION\r\n", (Command::StartSession, b'\n')),
            ("PING", (Command::Ping, b'\n')),
            ("INSTREAM\n", (Command::Unknown("INSTREAM".to_owned()), b'\n')),
            ("zPING\n", (Command::Unknown("PING".to_owned()), 0)),
            ("FILDES\n\0", (Command::Descriptor, b'\n')),
            ("nSCAN /a b \n", (Command::Scan { path: "/a b ".into(), matches: Matches::First }, b'\n')),
            ("MULTISCAN /a\nb", (Command::Scan { path: "/a\nb".into(), matches: Matches::FirstPerFile }, b'\n')),
            ("zSCAN /unfinished", (Command::Unknown("SCAN /unfinished".to_owned()), 0)),
            ("zSCAN\0", (Command::Unknown("SCAN".to_owned()), 0)),
            ("zEND\0", (Command::Unknown("END".to_owned()), 0)),
        ] {
            assert_eq!(read_command(&mut text.as_bytes(), false).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn stream_must_be_complete_stored_and_within_the_limit() {
        let mut content = Vec::new();
        assert_eq!(read_stream(&mut io::BufReader::with_capacity(1, STREAM), &mut content, 3).unwrap(), 3);
        assert_eq!(content, b"abc");
        assert!(matches!(read_stream(&mut { STREAM }, &mut io::sink(), 2), Err(StreamError::TooLong)));
        assert!(matches!(read_stream(&mut { STREAM }, &mut &mut [0; 2][..], 3), Err(StreamError::Write(_))));
        for length in 0..STREAM.len() {
            assert!(matches!(read_stream(&mut &STREAM[..length], &mut io::sink(), 3), Err(StreamError::Incomplete)));
        }
    }
}
