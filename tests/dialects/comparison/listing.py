"""Checks that the manual and the import's report both describe a difference."""

from pathlib import Path

from .configuration import Object
from .difference import Difference
from .listed import Listed

MANUAL = "docs/centrifugo.md"


class Listing:
    def __init__(self, notes: list[Object]) -> None:
        self.notes = notes
        self.manual = " ".join((Path(__file__).parents[3] / MANUAL).read_text(encoding="utf-8").split())

    def problem(self, listed: Listed, difference: Difference) -> str | None:
        if listed.phrase not in self.manual:
            return f'{MANUAL} lacks "{listed.phrase}"'
        notes = [note for note in self.notes if listed.phrase in note["text"]]
        if listed.option:
            option = difference.option_prefix + listed.option.format(difference.step.method.removesuffix("_stats"))
            notes = [note for note in notes if option in note["options"]]
        if not notes:
            return f'the report lacks "{listed.phrase}"'
        if difference.allows_more and all(note["kind"] != "restriction" for note in notes):
            return f'the report\'s restrictions lack "{listed.phrase}"'
        return None
