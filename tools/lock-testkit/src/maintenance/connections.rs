//! [`count`]: counts open server connections.

/// Counts the accepted sockets on these local ports, including those whose client has gone.
pub(super) fn count(ports: &[u16]) -> usize {
    const ESTABLISHED: &str = "01";
    const CLOSE_WAIT: &str = "08";
    let is_counted = |line: &str| {
        let mut fields = line.split_whitespace();
        let port = u16::from_str_radix(fields.nth(1)?.rsplit_once(':')?.1, 16).ok()?;
        (ports.contains(&port) && matches!(fields.nth(1)?, ESTABLISHED | CLOSE_WAIT)).then_some(())
    };
    // Java accepts IPv4 clients on IPv6 sockets.
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| std::fs::read_to_string(path).unwrap_or_default());
    tables.iter().flat_map(|table| table.lines()).filter_map(is_counted).count()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connection_counts_until_the_server_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(count(&[address.port()]), 0);
        let client = TcpStream::connect(address).unwrap();
        let accepted = listener.accept().unwrap();
        drop(client);
        crate::until("one connection", || (count(&[address.port()]) == 1).then_some(()));
        drop(accepted);
        crate::until("no connection", || (count(&[address.port()]) == 0).then_some(()));
    }
}
