"""Takes a lock with redis-py or kazoo; see README.md.

usage: client.py KIND ADDRESS NAME [TTL_SECONDS]
"""

import sys
from typing import Any

from kazoo.client import KazooClient
from redis import Redis


def create_lock(kind: str, address: str, name: str, ttl_seconds: str = "600") -> Any:
    if kind == "redis-py":
        return Redis.from_url(f"redis://{address}").lock(name, timeout=int(ttl_seconds))
    client = KazooClient(hosts=address, timeout=60)
    client.start(timeout=60)
    patterns = {"kazoo": [], "kazoo-patterns": ["lock-", "__WRIT__", "__READ__"]}
    return client.Lock(name, extra_lock_patterns=patterns[kind])


def main() -> None:
    lock = create_lock(*sys.argv[1:])
    for line in sys.stdin:
        if line.strip() == "try":
            print("true" if lock.acquire(blocking=False) else "false", flush=True)
        else:
            lock.release()
            print("true", flush=True)


if __name__ == "__main__":
    main()
