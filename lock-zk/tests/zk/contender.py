"""Contends for locks with kazoo's own classes, driven by one command per input line.

"share ID PATH KIND" acquires a "lock", "read" or "write" lock and prints "held ID 0".
"release ID" releases it and prints "released ID".
"""

import sys
import threading

from kazoo.client import KazooClient

# The node name markers of other programs that kazoo must wait for.
WRITERS = ["lock-", "__WRIT__"]
READERS = ["__READ__"]

client = KazooClient(hosts=sys.argv[1], timeout=60)
client.start()
releases = {}


def say(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def share(identifier, path, kind):
    if kind == "read":
        lock = client.ReadLock(path, extra_lock_patterns=WRITERS)
    elif kind == "write":
        lock = client.WriteLock(path, extra_lock_patterns=WRITERS + READERS)
    else:
        lock = client.Lock(path, extra_lock_patterns=WRITERS + READERS)
    lock.acquire()
    say("held %s 0" % identifier)
    releases[identifier].wait()
    lock.release()
    say("released " + identifier)


say("ready")
for line in sys.stdin:
    words = line.split()
    if words[0] == "share":
        releases[words[1]] = threading.Event()
        threading.Thread(target=share, args=words[1:], daemon=True).start()
    else:
        releases[words[1]].set()
