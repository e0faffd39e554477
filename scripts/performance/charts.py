"""The charts of the page."""

import matplotlib

matplotlib.use("svg")
matplotlib.rcParams.update({"svg.hashsalt": "leasehold", "svg.fonttype": "none", "font.family": "sans-serif", "font.size": 9})

from matplotlib import pyplot, ticker  # noqa: E402: after the settings

from names import CLIENTS, STORES  # noqa: E402

OURS, THEIRS = "#1f6f8b", "#b8c4cc"


def save(chart, file):
    # Without a date, so that the same figures make the same file.
    chart.savefig(file, bbox_inches="tight", metadata={"Date": None})
    pyplot.close(chart)


def beside(figures, part, figure, title, file):
    """A bar for each client, a panel for each store."""
    stores = [store for store in STORES if figures.median(store, part, "leasehold", figure) is not None]
    if not stores:
        return False
    clients = {store: [key for key in CLIENTS if figures.median(store, part, key, figure)] for store in stores}
    heights = [len(clients[store]) + 0.8 for store in stores]
    chart, panels = pyplot.subplots(
        len(stores), 1, figsize=(8, sum(heights) * 0.27), squeeze=False, sharex=True, height_ratios=heights, layout="constrained"
    )
    for store, panel in zip(stores, panels[:, 0]):
        rates = [figures.median(store, part, key, figure) for key in clients[store]]
        names = [CLIENTS[key].replace("*", "").replace("`", "") for key in clients[store]]
        bars = panel.barh(names, rates, color=[OURS if key == "leasehold" else THEIRS for key in clients[store]])
        panel.bar_label(bars, [f"{rate:,.0f}" for rate in rates], padding=3)
        panel.set_title(STORES[store], loc="left", fontsize=9, fontweight="bold")
        panel.set_xscale("log")
        panel.margins(x=0.15)
        panel.invert_yaxis()
        panel.spines[["top", "right"]].set_visible(False)
    panels[-1, 0].set_xlabel(title + " (log scale)")
    save(chart, file)
    return True


def growth(figures, file):
    """What leasehold does with more waiters, tasks and processes, of what it does with the fewest."""
    titles = {"waiters": "tasks waiting on one name", "tasks": "tasks on separate names", "processes": "processes with 16 tasks each"}
    parts = [part for part in titles if any(figures.keys(store, part) for store in STORES)]
    if not parts:
        return False
    chart, panels = pyplot.subplots(1, len(parts), figsize=(9, 3.6), squeeze=False, layout="constrained")
    lines = {}
    for part, panel in zip(parts, panels[0]):
        figure = "changes" if part == "waiters" else "rate"
        for store, name in STORES.items():
            sizes = sorted(int(key) for key in figures.keys(store, part))
            points = [(size, rate) for size in sizes if (rate := figures.median(store, part, str(size), figure))]
            if points:
                fewest = points[0][1]
                color = f"C{list(STORES).index(store)}"
                (lines[name],) = panel.plot(*zip(*((size, rate / fewest) for size, rate in points)), "o-", ms=3, color=color)
        panel.set_xscale("log", base=2)
        panel.set_yscale("log")
        for axis in (panel.xaxis, panel.yaxis):
            axis.set_major_formatter(ticker.FuncFormatter(lambda value, _: f"{value:g}"))
            axis.set_minor_formatter(ticker.NullFormatter())
        panel.set_xlabel(titles[part])
        panel.grid(alpha=0.3)
    panels[0, 0].set_ylabel("rate relative to the smallest size")
    chart.legend(lines.values(), lines.keys(), loc="outside upper center", ncols=5, fontsize=8)
    save(chart, file)
    return True
