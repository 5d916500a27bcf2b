"""Reads and replaces the generated parts of a Markdown page."""

from pathlib import Path


def split(page: Path, marker: str) -> tuple[str, str, str]:
    """Returns the text up to <!-- MARKER:begin -->, the part after it, and the text from <!-- MARKER:end --> on."""
    before, begin, rest = page.read_text(encoding="utf-8").partition(f"<!-- {marker}:begin -->")
    part, end, after = rest.partition(f"<!-- {marker}:end -->")
    if not end:
        raise SystemExit(f"peers: {page} lacks the comments {marker}:begin and {marker}:end")
    return before + begin, part, end + after


def read_part(page: Path, marker: str) -> str:
    return split(page, marker)[1]


def write_part(page: Path, marker: str, lines: list[str]) -> None:
    before, _, after = split(page, marker)
    page.write_text("\n".join([before, *lines, after]), encoding="utf-8")
