"""The table of `scripts/compare.sh --features`."""

import statistics

from figures import Row, count, find, grouped, median, select, table, tenths, values

NEAR_MS = 1
# The shapes of a single call. The table shows the burst of such a feature instead.
SINGLE_CALLS = ("one", "blocking", "command")
# These are measured only through the command.
REPORTS = ("list", "jobs")


def result(row: Row | None) -> str:
    """Its time or rate, and its failed calls."""
    if limits := values(row, "over_seconds"):
        text = f"over {statistics.median(limits):g} s"
    elif values(row, "rate"):
        text = median(row, "rate", count) + "/s"
    else:
        text = median(row, "ms", tenths)
    failed = max(values(row, "failed"), default=0)
    return f"{text}, {count(failed)} failed" if failed else text


def cell(row: Row | None, plain_lock: Row | None) -> str:
    """The result, and for a burst its ratio to the plain lock's."""
    times, plain_times = values(row, "ms"), values(plain_lock, "ms")
    if row is None or row is plain_lock or row["shape"] != "burst" or not times or not plain_times:
        return result(row)
    return f"{result(row)} ×{tenths(statistics.median(times) / statistics.median(plain_times))}"


def overview(rows: list[Row]) -> str:
    """One figure for each workload and store."""
    distant = [row for row in select(rows, client="leasehold") if row.get("delay_ms") != NEAR_MS]
    shown = [row for row in distant if row["shape"] not in SINGLE_CALLS or row["feature"] in REPORTS]
    # The plain lock comes first, although the reports are measured before it.
    shown.sort(key=lambda row: (row["shape"] != "burst", row["feature"] == "status"))
    stores = grouped(distant, "store_title")
    plain_locks = {store: find(own, feature="lock", shape="burst") for store, own in stores.items()}
    lines = (
        [title, *(cell(find(own, store_title=store), plain_locks[store]) for store in stores)]
        for title, own in grouped(shown, "title").items()
    )
    return table(["", *stores], lines)
