//! The calls to the server, from the JetStream API down to the login.

mod connection;
mod description;
mod login;
mod servers;
mod stream;

pub(crate) use self::connection::ServerDetails;
pub(crate) use self::description::{Replica, StreamConfig, StreamInfo};
pub(crate) use self::stream::{Creation, Entry, FREE_SPACE, Stream};
