//! The inspector process, which answers one request from [`scanner::inspector`].

mod candidates;
mod examine;
mod strings;

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    process::ExitCode,
    rc::Rc,
};

use scanner::{
    Sandbox, content,
    inspector::{Outcome, Request},
    wire,
};

use crate::spill::SpillFile;

/// Runs this process as an inspector and returns its exit code.
pub(crate) fn serve(sandbox: &Sandbox) -> ExitCode {
    // The sandbox does not allow duplicating descriptors.
    let (Ok(file), Ok(socket)) = (io::stdin().as_fd().try_clone_to_owned(), io::stdout().as_fd().try_clone_to_owned())
    else {
        return ExitCode::FAILURE;
    };
    let mut socket = UnixStream::from(socket);
    let response = respond(sandbox, &File::from(file), &mut socket).map_err(|error| error.to_string());
    match rmp_serde::to_vec(&response).map(|encoded| socket.write_all(&encoded)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(_)) | Err(_) => ExitCode::FAILURE,
    }
}

fn respond(sandbox: &Sandbox, file: &File, socket: &mut UnixStream) -> Result<Outcome, Box<dyn std::error::Error>> {
    scanner::die_with_parent()?;
    let spill = wire::receive_file(socket.as_fd())?;
    let sink = wire::receive_file(socket.as_fd())?.map(|file| UnixStream::from(OwnedFd::from(file)));
    sandbox.enter_to_scan(false, spill.is_some())?;
    let mut encoded = Vec::new();
    socket.read_to_end(&mut encoded)?;
    let request: Request = rmp_serde::from_slice(&encoded)?;
    let spill = spill.map(|file| SpillFile::new(Rc::new(file), request.min_free_bytes));
    let size = u64::try_from(rustix::fs::fstat(file)?.st_size)?;
    let mut buffer = engine::ReadBuffer::default();
    if content::has_wrong_size(file, size)? {
        return Ok(examine::examine(content::read_to_end(file, size, &mut buffer)?, &request, spill, sink));
    }
    Ok(engine::with_contents(file, &mut buffer, |bytes| examine::examine(bytes, &request, spill, sink))?)
}
