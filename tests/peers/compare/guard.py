"""The limits that `.ci/peers --guard` checks."""

from .figures import cost, unit
from .processes import Cell, Results

# Scenario, the most that fanfare may take: of the unit, or times what another cell takes.
LIMITS: list[tuple[str, float, Cell | None]] = [
    ("poll-64", 1.0, ("poll-64", "Nchan")),
    ("fanout-1000-sse", 1.5, ("fanout-1000", "fanfare")),
    ("idle-10000-sse", 7, None),  # KiB
    ("idle-10000", 8, None),  # KiB
    ("resume-1000", 0.5, None),  # s
    ("topics-1000", 3, ("topics-1000", "NATS, WebSocket")),
    ("longpoll-1000", 2.1, ("longpoll-1000", "Nchan")),
]
CELLS = list(dict.fromkeys(cell for scenario, _, other in LIMITS for cell in ((scenario, "fanfare"), other) if cell))


def within_limits(cells: list[Cell], results: Results) -> bool:
    """Prints how fanfare compares with the limits. The best run counts, since other work only makes a run worse."""
    kept = True
    for scenario, limit, other in LIMITS:
        if other and other not in cells:
            continue  # it is unavailable, which has been reported
        compared = [(scenario, "fanfare"), other] if other else [(scenario, "fanfare")]
        if not all(cell in results for cell in compared):
            print(f"peers: FAILED: {scenario} could not be measured")
            kept = False
            continue
        best = [min(map(cost, results[cell])) for cell in compared]
        value = best[0] / best[1] if other else best[0]
        relative = f" times {other[1]} in {other[0]}" if other else unit(results[compared[0]][0])
        kept &= value <= limit
        print(f"peers: {'ok' if value <= limit else 'WORSE'}: {scenario}: {value:.3g}{relative}, at most {limit:g}")
    return kept
