"""The figures of a run, as the page asks for them."""

import json
import statistics


class Figures:
    def __init__(self, file):
        with open(file, encoding="utf-8") as text:
            self.stores = json.load(text)

    def turns(self, store, part, key):
        """The turns of a client or size; none if they were not measured."""
        turns = self.stores.get(store, {}).get(part, {}).get("outcomes", {}).get(key)
        return turns if isinstance(turns, list) else []

    def keys(self, store, part):
        return list(self.stores.get(store, {}).get(part, {}).get("outcomes", {}))

    def median(self, store, part, key, figure):
        values = [turn[figure] for turn in self.turns(store, part, key) if figure in turn]
        return statistics.median(values) if values else None

    def ratios(self, store, part, key, figure, other="leasehold"):
        """What the other one has of this one's figure, within each turn."""
        pairs = zip(self.turns(store, part, other), self.turns(store, part, key))
        return [ours[figure] / theirs[figure] for ours, theirs in pairs if theirs.get(figure)]

    def missing(self):
        """Store, part, client and reason of all that was not measured; one of each client and reason."""
        seen = {}
        for store, parts in self.stores.items():
            for part, figures in parts.items():
                for key, outcome in figures["outcomes"].items():
                    if isinstance(outcome, str):
                        # A number is the size of a load of leasehold.
                        key = "leasehold" if key.isdigit() else key
                        seen.setdefault((store, key, outcome), []).append(part)
        return [(store, parts, key, reason) for (store, key, reason), parts in seen.items()]

    def conditions(self):
        """The machines that the figures were measured on."""
        return sorted({figures["conditions"] for parts in self.stores.values() for figures in parts.values()})

    def versions(self):
        found = {}
        for parts in self.stores.values():
            for figures in parts.values():
                found.update(figures["versions"])
        return found
