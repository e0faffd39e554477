"""The tables and aims of `scripts/compare.sh --features`."""

import statistics
from collections.abc import Iterator

from figures import (
    MISSING,
    Row,
    count,
    find,
    grouped,
    joined,
    median,
    select,
    table,
    tenths,
    values,
)

NEAR_MS = 1
FAR_MS = 20
# The shapes that every feature has. A row of another shape is a workload of its own.
FREE_SHAPES = ("one", "blocking", "command", "burst")
# The overview shows the baseline's figure where that was worse by this factor, or better.
NOTABLE_FACTOR = 2
OURS = "leasehold"
BASELINE = "baseline"

MAX_BURST_FACTOR = 4
MAX_SHARE_OF_REDISSON = 0.5
MIN_BUSY_RATE = 90


def far(rows: list[Row]) -> list[Row]:
    """A store without a server has only these rows."""
    return [row for row in rows if row.get("delay_ms") != NEAR_MS]


def middle(row: Row | None, figure: str) -> float | None:
    found = values(row, figure)
    return statistics.median(found) if found else None


def failed(row: Row | None) -> float:
    return max(values(row, "failed"), default=0)


def cost(row: Row | None) -> float | None:
    """Milliseconds for the workload, or for each grant. If it was cut off, the time until then."""
    if rate := middle(row, "rate"):
        return 1000 / rate
    if limit := middle(row, "over_seconds"):
        return 1000 * limit
    return middle(row, "ms")


def result(row: Row | None) -> str:
    """Its time or rate, and its failed calls."""
    if limit := middle(row, "over_seconds"):
        text = f"over {limit:g} s"
    elif values(row, "rate"):
        text = median(row, "rate", count) + "/s"
    else:
        text = median(row, "ms", tenths)
    return f"{text}, {count(failed(row))} failed" if failed(row) else text


def ratio(row: Row | None, reference: Row | None) -> str:
    """How many times as long as the reference it takes."""
    own, other = cost(row), cost(reference)
    is_over, is_reference_over = (bool(values(one, "over_seconds")) for one in (row, reference))
    if not own or not other or (is_over and is_reference_over):
        return MISSING
    bound = "over " if is_over else "under " if is_reference_over else ""
    factor = own / other
    return bound + (f"{factor:.1g}" if factor < 0.1 else tenths(factor))


def same(rows: list[Row], row: Row | None, **changed: object) -> Row | None:
    """The row that differs from `row` only in these fields."""
    if row is None:
        return None
    fields = {name: row[name] for name in ("store", "client", "feature", "shape", "delay_ms")}
    return find(rows, **(fields | changed))


def is_single(row: Row) -> bool:
    """Whether its workload has only this shape."""
    return row["shape"] not in FREE_SHAPES or row["feature"] in ("list", "jobs")


def overview(rows: list[Row]) -> str:
    """One figure for each workload and store: a burst, if the feature has one."""

    def cell(row: Row | None) -> str:
        text = result(row)
        if row and row["shape"] == "burst" and row["feature"] != "lock" and values(row, "ms"):
            text += f" ×{ratio(row, same(rows, row, feature='lock'))}"
        old = same(rows, row, client=BASELINE)
        costs = [found for one in (row, old) if (found := cost(one))]
        is_notable = len(costs) == 2 and max(costs) >= NOTABLE_FACTOR * min(costs)
        return f"{text} ({result(old)})" if is_notable or failed(old) > failed(row) else text

    shown = [row for row in far(select(rows, client=OURS)) if row["shape"] == "burst" or is_single(row)]
    # The plain lock comes first, although the reports are measured before it.
    shown.sort(key=lambda row: (is_single(row), row["feature"] == "status"))
    stores = list(grouped(select(rows, client=OURS), "store_title"))
    lines = (
        [title, *(cell(find(own, store_title=store)) for store in stores)]
        for title, own in grouped(shown, "title").items()
    )
    return table(["", *stores], lines)


def comparisons(rows: list[Row], ours: list[Row | None]) -> list[str]:
    """The cells with the baseline's results, and with the ratios to the store's peer."""
    peer = next((row["client"] for row in rows if row["client"] not in (OURS, BASELINE)), None)
    return [
        joined([result(same(rows, row, client=BASELINE)) for row in ours]),
        joined([ratio(row, same(rows, row, client=peer)) for row in ours]),
    ]


def free_table(rows: list[Row]) -> str:
    lines = []
    for store, of_store in grouped(rows, "store_title").items():
        own_rows = [row for row in select(of_store, client=OURS) if not is_single(row)]
        own_rows.sort(key=lambda row: row["feature"] == "status")
        for index, (title, own) in enumerate(grouped(own_rows, "title").items()):
            cells = [store if index == 0 else "", title]
            cells += [joined([result(row) for row in select(own, shape=shape)]) for shape in FREE_SHAPES]
            distant = [find(far(own), shape=shape) for shape in FREE_SHAPES]
            cells.append(joined([median(row, "round_trips", count) for row in distant]))
            one_and_burst = [distant[0], distant[-1]]
            cells.append(joined([ratio(row, same(of_store, row, feature="lock")) for row in one_and_burst]))
            lines.append(cells + comparisons(of_store, one_and_burst))
    header = ["Store", "Feature", "One name", "Blocking", "Command", "1,000 names", "Round trips"]
    return table([*header, "Ratio to the plain lock", "Baseline", "Ratio to the peer"], lines)


def shared_table(rows: list[Row]) -> str:
    lines = []
    for store, of_store in grouped(rows, "store_title").items():
        own_rows = [row for row in select(of_store, client=OURS) if is_single(row)]
        for index, (title, own) in enumerate(grouped(own_rows, "title").items()):
            distant = find(far(own))
            cells = [store if index == 0 else "", title, joined([result(row) for row in own])]
            lines.append([*cells, median(distant, "round_trips", count), *comparisons(of_store, [distant])])
    return table(["Store", "Workload", "Result", "Round trips", "Baseline", "Ratio to the peer"], lines)


def aims(rows: list[Row]) -> Iterator[str]:
    """PostgreSQL's aims at the long round trip, and every failed call of leasehold."""

    def line(what: str, row: Row | None, figure: str, bound: float | None, is_upper: bool = True) -> str:
        found = middle(row, figure)
        if values(row, "over_seconds") or failed(row):
            return f"MISSED   {what}: {result(row)}"
        if found is None or bound is None:
            return f"no data  {what}"
        verdict = "met" if (found <= bound if is_upper else found >= bound) else "MISSED"
        return f"{verdict:8} {what}: {count(found)}; aim: at {'most' if is_upper else 'least'} {count(bound)}"

    ours = select(rows, store="postgres", client=OURS, delay_ms=FAR_MS)
    plain = middle(find(ours, feature="lock", shape="burst"), "round_trips")
    for row in select(ours, shape="burst"):
        # That fence's statements go through the benchmark's own pool.
        if row["feature"] not in ("lock", "server-fence"):
            what = f"PostgreSQL, round trips of a burst, {row['title']}"
            yield line(what, row, "round_trips", plain and plain * MAX_BURST_FACTOR)

    known = find(ours, feature="known-semaphore", shape="burst")
    redisson = middle(same(rows, known, store="redis", client="redisson"), "round_trips")
    what = "PostgreSQL against Redisson, round trips of known semaphores"
    yield line(what, known, "round_trips", redisson and redisson * MAX_SHARE_OF_REDISSON)

    busy = find(ours, feature="lock", shape="busy")
    yield line("PostgreSQL, grants per second on 32 busy locks", busy, "rate", MIN_BUSY_RATE, is_upper=False)

    for row in select(rows, client=OURS):
        if failed(row):
            yield f"FAILED   {row['store_title']}, {row['title']}, {row['shape']}, {row['delay_ms'] or 0} ms: {result(row)}"
