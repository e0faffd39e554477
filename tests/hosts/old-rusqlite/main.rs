//! An application without TLS, on the oldest rusqlite that leasehold accepts and the system's SQLite.

fn main() -> host::Result {
    host::run(async |system_version| {
        let own = rusqlite::Connection::open_in_memory()?;
        assert_eq!(own.query_row("select sqlite_version()", [], |row| row.get::<_, String>(0))?, system_version);
        Ok(())
    })
}
