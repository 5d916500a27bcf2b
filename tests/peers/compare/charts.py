"""Draws bar charts as SVG."""

from html import escape
from typing import NamedTuple

from .figures import rounded

WIDTH, MARGIN = 560, 16
BARS_START, LONGEST_BAR = 210, 270
LINE, BAR_HEIGHT, GROUP_GAP = 22, 15, 10
# A chart has its own background, because the theme of the page around it can differ from that of the system.
STYLE = """\
text{font:14px ui-sans-serif,system-ui,-apple-system,"Segoe UI",sans-serif;fill:#1f2328}
.title{font-size:16px;font-weight:600}.group{font-weight:600}.name{text-anchor:end}
.paper{fill:#fff;stroke:#d1d9e0}.own{fill:#0969da}.peer{fill:#8c959f}
@media (prefers-color-scheme:dark){text{fill:#e6edf3}
.paper{fill:#0d1117;stroke:#3d444d}.own{fill:#4493f8}.peer{fill:#656c76}}"""


class Bar(NamedTuple):
    name: str
    value: float | None  # None if it could not be measured
    is_own: bool

    def label(self) -> str:
        return "not measured" if self.value is None else rounded(self.value)


class Chart(NamedTuple):
    title: str
    groups: dict[str, list[Bar]]  # Each group has its own scale, which starts at zero.

    def description(self) -> str:
        """Returns everything that the chart shows, as a text for those who cannot see it."""
        groups = [f"{title}: " + "; ".join(f"{bar.name} {bar.label()}" for bar in bars)
                  for title, bars in self.groups.items()]
        return ". ".join([self.title, *groups]) + "."

    def svg(self) -> str:
        y = MARGIN + BAR_HEIGHT
        shapes = [text(MARGIN, y, self.title, "title")]
        for title, bars in self.groups.items():
            y += GROUP_GAP + LINE
            shapes.append(text(MARGIN, y, title, "group"))
            largest = max(bar.value or 0 for bar in bars)
            for bar in bars:
                y += LINE
                shapes += bar_shapes(bar, y, round(LONGEST_BAR * bar.value / largest) if bar.value else 0)
        height = y + MARGIN
        return "\n".join([
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" '
            f'height="{height}" role="img" aria-labelledby="t">',
            f'<title id="t">{escape(self.description())}</title>',
            f"<style>\n{STYLE}\n</style>",
            f'<rect x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6" class="paper"/>',
            *shapes,
            "</svg>\n",
        ])


def text(x: int, baseline: int, content: str, kind: str) -> str:
    return f'<text x="{x}" y="{baseline}" class="{kind}">{escape(content)}</text>'


def bar_shapes(bar: Bar, baseline: int, length: int) -> list[str]:
    kind = "own" if bar.is_own else "peer"
    return [
        text(BARS_START - 8, baseline, bar.name, "name"),
        f'<rect x="{BARS_START}" y="{baseline - 12}" width="{length}" height="{BAR_HEIGHT}" rx="2" class="{kind}"/>',
        text(BARS_START + length + 6, baseline, bar.label(), "value"),
    ]
