//! Forks scanners and compilers from a copy of this process, which is far cheaper than executing the program again.
//!
//! ```text
//!  command ──fork, at the start of main──► fork server ──clone──► scanner or compiler, a child of the command
//!          ──arguments and descriptors───►
//! ```
//!
//! The copy is made before the command has read any input. It erases its arguments and environment, which may hold
//! passwords and credentials, so its children know no more than a newly executed program would. They do share the
//! command's address space layout, which is why servers do not use a fork server.
#![expect(unsafe_code, reason = "forks, and erases the memory that the kernel passed to the process")]

use std::{
    ffi::{CStr, OsStr, c_char, c_int},
    io::{self, IoSlice, IoSliceMut, Read as _, Write as _},
    mem::MaybeUninit,
    ops::ControlFlow,
    os::{
        fd::{AsFd, AsRawFd as _, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    process::ExitCode,
    ptr,
    sync::{
        Mutex,
        atomic::{AtomicPtr, Ordering},
    },
};

use rustix::{
    io::{Errno, retry_on_intr},
    net::{
        AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
        SendFlags, SocketFlags, SocketType, recvmsg, send, sendmsg, socketpair,
    },
    process::{Pid, WaitOptions, waitpid},
};

use crate::{
    child::{Child, Role, Serve},
    namespaces,
};

/// Maximum size of a child's arguments. They are a subcommand, an operation or flag, and a number.
const MAX_REQUEST_BYTES: usize = 256;
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(3));

/// The connection to the server. The lock is held from a request to its response.
static SERVER: Mutex<Option<OwnedFd>> = Mutex::new(None);
/// The original arguments. [`std::env::args_os`] would leave copies on the heap.
static ARGV: AtomicPtr<*mut c_char> = AtomicPtr::new(ptr::null_mut());

/// glibc calls this with the arguments of `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static SAVE_ARGV: extern "C" fn(c_int, *mut *mut c_char) = {
    extern "C" fn save(_: c_int, argv: *mut *mut c_char) {
        ARGV.store(argv, Ordering::Relaxed);
    }
    save
};

unsafe extern "C" {
    static mut environ: *mut *mut c_char;
    static mut __libc_single_threaded: c_char;
}

/// A running fork server. Dropping it ends the server, but not the processes that it started.
#[derive(Debug)]
pub struct ForkServer(Child);

impl ForkServer {
    /// Starts a server if `is_wanted` accepts the command line, which it must not copy. Call this in `main`, before
    /// anything reads the arguments or the environment. The server's children run `serve`.
    ///
    /// The call also returns in the server and its children once they have finished, with `Break` and the code to exit
    /// with. If no server runs, children are started by executing the program.
    pub fn start_if(is_wanted: impl FnOnce(&[&OsStr]) -> bool, serve: Serve) -> ControlFlow<ExitCode, Option<Self>> {
        // SAFETY: the arguments are C strings, which change only after `is_wanted` has returned.
        let arguments: Vec<_> = unsafe {
            strings(ARGV.load(Ordering::Relaxed)).map(|it| OsStr::from_bytes(CStr::from_ptr(it).to_bytes())).collect()
        };
        // SAFETY: glibc writes the flag only while there is one thread.
        if unsafe { __libc_single_threaded } == 0 || !is_wanted(&arguments) {
            return ControlFlow::Continue(None);
        }
        let Ok((client, server)) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)
        else {
            return ControlFlow::Continue(None);
        };
        // SAFETY: the process has one thread.
        match forked(unsafe { libc::fork() }.into()) {
            Ok(None) => {
                drop(client);
                erase_arguments_and_environment();
                ControlFlow::Break(answer_requests(server, serve).unwrap_or(ExitCode::FAILURE))
            }
            Ok(Some(pid)) => {
                *SERVER.lock().expect("no other thread has held the lock") = Some(client);
                ControlFlow::Continue(Some(Self(Child::from_pid(pid))))
            }
            Err(_) => ControlFlow::Continue(None),
        }
    }
}

impl Drop for ForkServer {
    fn drop(&mut self) {
        self.0.kill();
        let _ = self.0.wait(); // only avoids a zombie
    }
}

/// Starts a child of this process's main thread. Returns `None` if there is no server, or if it fails.
pub(crate) fn fork(arguments: &[String], stdio: &[OwnedFd; 3]) -> Option<Pid> {
    let server = SERVER.lock().ok()?;
    let socket = server.as_ref()?;
    send_request(socket, arguments.join(" ").as_bytes(), stdio).ok()?;
    let mut pid = [0; size_of::<i32>()];
    retry_on_intr(|| rustix::io::read(socket, &mut pid)).ok()?;
    Pid::from_raw(i32::from_ne_bytes(pid))
}

/// Sends a request with the standard streams of the process to start.
pub(crate) fn send_request(socket: &OwnedFd, request: &[u8], stdio: &[OwnedFd; 3]) -> Result<usize, Errno> {
    let descriptors = stdio.each_ref().map(AsFd::as_fd);
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    retry_on_intr(|| sendmsg(socket, &[IoSlice::new(request)], &mut control, SendFlags::NOSIGNAL))
}

/// Answers each request with the ID of a new process. Returns `None` when the client has gone or a request fails. In a
/// new process, returns its exit code.
fn answer_requests(socket: OwnedFd, serve: Serve) -> Option<ExitCode> {
    let _ = rustix::thread::set_name(c"dragnet"); // the name is cosmetic
    ignore_termination_signals();
    loop {
        let mut request = [0; MAX_REQUEST_BYTES];
        let (length, stdio) = receive(&socket, &mut request, RecvFlags::empty())?;
        let role = Role::parse(str::from_utf8(&request[..length]).ok()?.split(' '))?;
        let (mut start_reader, mut start_writer) = io::pipe().ok()?;
        let isolated = role.needs_namespaces().then(|| clone_sibling(namespaces::FLAGS.bits())).and_then(Result::ok);
        let Some(pid) = isolated.or_else(|| clone_sibling(0).ok())? else {
            drop((socket, start_writer));
            // If the server rejects this process, the client passes the same streams to another one.
            start_reader.read_exact(&mut [0]).ok()?;
            drop(start_reader);
            for (stream, number) in stdio.into_iter().zip(0..) {
                // SAFETY: the standard streams stay open, and have no buffered data.
                (unsafe { libc::dup2(stream.as_raw_fd(), number) } == number).then_some(())?;
            }
            engine::reserve_heap();
            return Some(role.run(serve, isolated.is_some()));
        };
        if !is_sibling(pid) {
            drop(start_writer);
            let _ = Child::from_pid(pid).wait(); // only avoids a zombie
            return None;
        }
        start_writer.write_all(&[0]).ok()?;
        send(&socket, &pid.as_raw_nonzero().get().to_ne_bytes(), SendFlags::NOSIGNAL).ok()?;
    }
}

/// Receives a request. Returns its length, and the standard streams of the process to start.
pub(crate) fn receive(socket: &OwnedFd, request: &mut [u8], flags: RecvFlags) -> Option<(usize, [OwnedFd; 3])> {
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = retry_on_intr(|| recvmsg(socket, &mut [IoSliceMut::new(request)], &mut control, flags));
    let RecvAncillaryMessage::ScmRights(mut streams) = control.drain().next()? else { return None };
    Some((received.ok()?.bytes, [streams.next()?, streams.next()?, streams.next()?]))
}

/// Forks the server into new `namespaces`. The new process has the server's parent, which can therefore wait for it.
fn clone_sibling(namespaces: u32) -> io::Result<Option<Pid>> {
    let flags = u64::from(namespaces | (libc::CLONE_PARENT | libc::SIGCHLD).cast_unsigned());
    // SAFETY: without a new stack, this is a fork, and the server has one thread. glibc keeps the server's thread ID,
    // but uses it only to name the owner of a lock.
    forked(unsafe { libc::syscall(libc::SYS_clone, flags, 0_usize, 0_usize, 0_usize, 0_usize) })
}

/// Returns whether a process from [`clone_sibling`] has the server's parent. Some versions of gVisor accept
/// `CLONE_PARENT` but ignore it.
fn is_sibling(pid: Pid) -> bool {
    matches!(waitpid(Some(pid), WaitOptions::NOHANG), Err(Errno::CHILD))
}

/// Converts the result of a fork to the new process's ID, or to `None` in that process.
pub(crate) fn forked(result: i64) -> io::Result<Option<Pid>> {
    i32::try_from(result).ok().filter(|pid| *pid >= 0).map(Pid::from_raw).ok_or_else(io::Error::last_os_error)
}

/// Makes the server and its children survive Ctrl-C, which signals the whole process group. The command may want their
/// last results, and they end with it anyway.
fn ignore_termination_signals() {
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: no handler runs.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

/// Overwrites all arguments except the program's name, and all environment variables, with zeros.
fn erase_arguments_and_environment() {
    // SAFETY: the strings are writable, nothing borrows them, and the server has one thread.
    unsafe {
        for string in strings(ARGV.load(Ordering::Relaxed)).skip(1).chain(strings(environ)) {
            libc::explicit_bzero(string.cast(), libc::strlen(string));
        }
        libc::clearenv();
    }
}

/// Iterates over a list of strings.
///
/// # Safety
///
/// `list` must be null, or an array that ends with a null pointer and outlives the iterator.
unsafe fn strings(list: *mut *mut c_char) -> impl Iterator<Item = *mut c_char> {
    // SAFETY: no element after the null pointer is read.
    (0..).map_while(move |index| (!list.is_null()).then(|| unsafe { *list.add(index) }).filter(|it| !it.is_null()))
}
