//! Small helpers for connecting to a server.

use crate::types::{Error, Result};

/// Formats an address as `host:port`, with brackets around an IPv6 address.
pub fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Rejects settings that do not apply when the application supplies the connection. `own` names that
/// connection, as in "your own pool". `settings` pairs each name with whether it is set.
///
/// # Errors
///
/// Invalid configuration, naming the first setting that is set.
pub fn refuse_beside(own: &str, settings: &[(&str, bool)]) -> Result<()> {
    match settings.iter().find(|(_, is_set)| *is_set) {
        None => Ok(()),
        Some((name, _)) => {
            let text = format!("{name} cannot be set when using {own}; leave it at its default");
            Err(Error::invalid_config(text))
        }
    }
}

/// Sends `question` to `host:port` over a dedicated connection without TLS, and returns everything received
/// until the server closes it. It is meant for administrative commands outside the main protocol, and has no
/// timeout.
///
/// # Errors
///
/// If the connection fails or the response is not UTF-8.
#[cfg(feature = "net")]
pub async fn ask_plainly(server: &str, question: &str) -> std::io::Result<String> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use crate::kit::addresses::connect_tcp;

    const MAX_ANSWER_BYTES: u64 = 1 << 20;

    let mut stream = connect_tcp(server.to_owned(), std::time::Duration::MAX).await?;
    stream.write_all(question.as_bytes()).await?;
    let mut answer = String::new();
    stream.take(MAX_ANSWER_BYTES).read_to_string(&mut answer).await?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv6_addresses_get_brackets() {
        assert_eq!(host_and_port("::1", 2379), "[::1]:2379");
        assert_eq!(host_and_port("etcd-1.local", 2379), "etcd-1.local:2379");
    }
}
