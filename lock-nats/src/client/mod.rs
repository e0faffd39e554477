//! The calls to the server, from the JetStream API down to the login.

mod connection;
mod login;
mod servers;
mod stream;

pub(crate) use self::stream::{Stream, StreamConfig, StreamInfo};
