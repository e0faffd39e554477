//! The client's thread, which opens and closes the file and runs a worker while it is open.

use lock_core::{Error, Result};

use super::batch::{Context, Message, Worker};
use super::file::OpenFile;
use super::file::identity::Inode;
use crate::error::OpenError;

/// Opens the file, reports the result to `opened`, and serves messages until the client is dropped.
pub(super) fn run(mut context: Context, opened: impl FnOnce(Result<&OpenFile>)) {
    let open = match OpenFile::open(&context.config, None) {
        Ok(open) => open,
        Err(failure) => return opened(Err(failure.into_error(&context.config.path))),
    };
    // Reopening must find this file, and never create another.
    context.config.existing = true;
    let inode = open.file.inode;
    let closing = match Worker::start(&context, &open) {
        Err(error) => return opened(Err(error)),
        Ok(worker) => {
            opened(Ok(&open));
            worker.run(None)
        }
    };
    open.close(context.shared.gone().is_some());
    drop(closing);
    for message in &context.inbox {
        if !matches!(message, Message::Close(_)) {
            reopen(&context, inode, message);
        }
    }
}

/// Opens the file again for `message`, and serves messages until it is closed.
fn reopen(context: &Context, inode: Inode, message: Message) {
    if let Some(error) = context.shared.gone() {
        return reject(message, &error);
    }
    let open = match OpenFile::open(&context.config, Some(inode)) {
        Ok(open) => open,
        Err(failure) => {
            if let OpenError::Gone(error) = &failure {
                context.shared.set_gone(error);
            }
            return reject(message, &failure.into_error(&context.config.path));
        }
    };
    let closing = match Worker::start(context, &open) {
        Ok(worker) => worker.run(Some(message)),
        Err(error) => return reject(message, &error),
    };
    open.close(context.shared.gone().is_some());
    drop(closing);
}

fn reject(message: Message, error: &Error) {
    match message {
        Message::Op(op) => op.call.fail(error),
        Message::Watch(watch) => watch.finish(Err(error.clone())),
        Message::Close(_) => {}
    }
}
