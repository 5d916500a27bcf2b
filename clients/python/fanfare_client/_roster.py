"""Folds the lists and changes of a `$members` topic into the current members, and computes changes.

A change is the difference between two states, never a forwarded message. A full list after a gap therefore
causes no false leaves and joins, and nothing accumulates if the application does not read the changes.
"""

from __future__ import annotations

from .failure import Json
from .member import Change, Member, read_members


class Roster:
    """The current members of a topic, and the state that the application saw last."""

    def __init__(self) -> None:
        self.here: dict[str, Member] = {}
        self.count: int | None = None
        self.guests: int | None = None
        self.settling = False
        self.partial = False
        self.has_list = False
        # `here` is based on a complete list, so differences are actual joins and leaves.
        self._is_exact = False
        # The baseline for the next change, and the whole state that the application saw last.
        self._known: dict[str, Member] = {}
        self._seen = self._state()

    def fold(self, event: str | None, data: Json) -> None:
        """Applies the next message. Events that only newer clients know are ignored."""
        if event not in ("$members", "$change"):
            return
        self.settling = bool(data.get("settling"))
        # A sample that a settling list has extended is still a sample.
        self.partial = bool(data.get("partial")) or (self.settling and self.partial)
        # While the list is settling, the previous counts stay.
        self.count, self.guests = data.get("count", self.count), data.get("guests", self.guests)
        is_whole = event == "$members" and not self.settling
        self.has_list |= event == "$members"
        # The dictionary is replaced, because the application may await while it iterates over the old one.
        self.here = {} if is_whole else dict(self.here)
        for name in ("members", "joined", "updated"):
            self.here.update((member.id, member) for member in read_members(data, name))
        for id_ in data.get("left", ()):
            self.here.pop(id_, None)
        if self.partial:
            # A member also drops out of a sample when another takes its place.
            self._is_exact = False
        elif is_whole and not self._is_exact:
            self._is_exact = True
            self._known = {id_: self._known.get(id_, member) for id_, member in self.here.items()}

    def force_change(self) -> None:
        """Makes the next `take_news` return a change, even if it is empty."""
        self._seen = ()

    def take_news(self) -> Change | None:
        """Returns what has changed since the last call, if anything."""
        known, seen = self._known, self._seen
        self._known, self._seen = self.here, self._state()
        if self._seen == seen and known == self.here:
            return None
        updated = [member for id_, member in self.here.items() if known.get(id_, member) != member]
        if not self._is_exact:
            return Change(updated=updated)
        joined = [member for id_, member in self.here.items() if id_ not in known]
        return Change(joined, updated, [member for id_, member in known.items() if id_ not in self.here])

    def _state(self) -> tuple[object, ...]:
        return self.here, self.count, self.guests, self.settling, self.partial
