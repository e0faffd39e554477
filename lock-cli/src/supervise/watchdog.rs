//! [`watch`]: the watchdog, which starts the command and stops it in time.

use std::io::{self, IoSliceMut};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use tokio::signal::unix::Signal as ChildSignals;

use super::deadline_file::OuterDeadline;
use super::descendants;
use super::frame::{FRAME_BYTES, FrameSocket, Instruction, Report};
use super::signals::Signals;
use super::stop_policy::RunLimit;
use super::watchdog_args::WatchdogArgs;
use super::watched_command::WatchedCommand;
use crate::failure::Failure;

/// The watchdog's main function. Starts the command when the supervisor says so, and stops it before its lease ends or
/// when the supervisor dies.
pub(crate) async fn watch(args: WatchdogArgs) -> Result<ExitCode, Failure> {
    let failed = |error: io::Error| Failure::system(format!("the watchdog failed: {error}"));
    // `pkill leasehold` must hit the supervisor and not the watchdog.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = rustix::thread::set_name(c"lock-watchdog");
    // Handle and ignore terminating signals, so that the watchdog outlives the command.
    let signals = Signals::new()?;
    let mut children = Signals::child_signals().map_err(failed)?;
    descendants::adopt();
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned().map_err(failed)?);
    let Some(StartMessage { limit, streams }) = receive_start(&socket).map_err(failed)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let link = FrameSocket::new(socket).map_err(failed)?;

    let watch = match WatchedCommand::start(&args, limit, streams, signals.inherited()) {
        Ok(watch) => watch,
        Err(error) => {
            link.send(Report::NotStarted(error.raw_os_error().unwrap_or_default()).to_frame());
            return Ok(ExitCode::SUCCESS);
        }
    };
    link.send(Report::Started(watch.group.as_raw_nonzero().get()).to_frame());
    let served = serve(watch, link, &mut children).await;
    // The group will not be signalled again, so the command's ID can be freed.
    descendants::reap_all();
    served
}

/// Executes the supervisor's instructions until the command has ended and the supervisor lets the watchdog exit.
async fn serve(
    mut watch: WatchedCommand,
    mut link: FrameSocket,
    children: &mut ChildSignals,
) -> Result<ExitCode, Failure> {
    loop {
        // Read messages first, because the deadlines are stale after this process was paused.
        tokio::select! {
            biased;
            frame = link.next() => match frame.map(Instruction::from_frame) {
                Some(Ok(Instruction::Extend(deadline))) => watch.extend(deadline),
                Some(Ok(Instruction::Signal(signal))) => watch.forward(signal, &link),
                Some(Ok(Instruction::Stop)) => watch.stop_now(&link),
                Some(Ok(Instruction::Start(_))) | Some(Err(_)) => {}
                Some(Ok(Instruction::Exit)) => return Ok(ExitCode::SUCCESS),
                // The socket is closed, so the supervisor has died.
                None if watch.has_reported => return Ok(ExitCode::SUCCESS),
                None => {
                    watch.stop_now(&link);
                    return watch.run_alone(&link, children).await;
                }
            },
            _ = children.recv() => watch.poll(&link),
            () = watch.due() => watch.on_due(&link),
            () = tokio::time::sleep(watch.poll_interval()) => watch.poll(&link),
        }
    }
}

/// The first message to a watchdog, with its file descriptors.
struct StartMessage {
    limit: RunLimit,
    streams: [OwnedFd; 3],
}

/// Waits for the first message. Returns `None` if the supervisor has already exited.
fn receive_start(socket: &UnixStream) -> io::Result<Option<StartMessage>> {
    let mut frame = [0; FRAME_BYTES];
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(4))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(socket, &mut [IoSliceMut::new(&mut frame)], &mut ancillary, RecvFlags::empty())?.bytes;
    if received == 0 {
        return Ok(None);
    }
    let mut descriptors = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            descriptors.extend(received);
        }
    }
    // macOS cannot set the flag on receipt. No process is started before this.
    for descriptor in &descriptors {
        fcntl_setfd(descriptor, FdFlags::CLOEXEC)?;
    }
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    // The three standard streams may be followed by the deadline file of the enclosing run.
    let mut outer = None;
    if descriptors.len() == 4
        && let Some(file) = descriptors.pop()
    {
        outer = OuterDeadline::from_file(file.into());
    }
    let streams = descriptors.try_into().map_err(|_| invalid())?;
    let Instruction::Start(deadline) = Instruction::from_frame(frame)? else { return Err(invalid()) };
    if received != FRAME_BYTES {
        return Err(invalid());
    }
    Ok(Some(StartMessage { limit: RunLimit { deadline, outer }, streams }))
}
