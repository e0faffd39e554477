"""Display names and explanations for the page."""

STORES = {
    "redis": "Redis",
    "etcd": "etcd",
    "zk": "ZooKeeper",
    "postgres": "PostgreSQL, lease rows",
    "advisory": "PostgreSQL, advisory locks",
    "mysql": "MariaDB",
    "consul": "Consul",
    "sqlite": "SQLite",
    "memory": "memory",
}

# Only these clients are shown. Redisson and Curator are left out because the warm-up is too short for a JVM.
CLIENTS = {
    "leasehold": "**leasehold**",
    "bare-redis": "bare `SET NX PX`, compare-and-delete",
    "bare-etcd": "bare put-if-absent, delete",
    "bare-zk": "bare create, delete",
    "bare-postgres": "bare upsert, update",
    "bare-mysql": "two bare updates",
    "bare-consul": "bare acquire, delete",
    "bare-sqlite": "two bare transactions",
    "tokio": "tokio `Mutex` (no lease)",
    "rslock": "rslock (Rust)",
    "distributed-lock": "distributed-lock (Rust)",
    "distributed-lock-postgres": "distributed-lock (Rust)",
    "redsync": "redsync (Go)",
    "redis-py": "redis-py (Python)",
    "node-redlock": "node-redlock (JavaScript)",
    "lock-rpc": "Lock RPC via etcd-client (Rust)",
    "etcd-concurrency": "etcd's `concurrency.Mutex` (Go)",
    "zookeeper-client": "zookeeper-client's `lock()` (Rust)",
    "kazoo": "kazoo (Python)",
    "sqlx": "sqlx's `PgAdvisoryLock` (Rust)",
}

# Why leasehold can be slower than another client of the same store.
OVERHEAD = {
    "redis": "Each grant increments a token, and each release notifies waiters.",
    "etcd": "Each transaction also checks the realm and that the request was not withdrawn.",
    "zk": "The session belongs to a background thread, so each request switches threads.",
    "postgres": "The statement also reads the realm and skips rows that fenced transactions have locked.",
    "advisory": "Locks share connections and write a token. The other clients use one connection per holder or waiter.",
    "mysql": "Each lease has a second row for fencing transactions.",
    "consul": "leasehold also maintains a token and the lease.",
    "sqlite": "Statements run on a dedicated thread, while the bare client blocks its caller.",
    "memory": "A lease has an expiry, a holder and a token, which a mutex does not.",
}
