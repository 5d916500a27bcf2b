"""Folds the lists and changes of a `$members` topic into who is here, and says what is new.

A value without a clock. News is the difference between two states and never a message passed on: so a list
after a gap makes nobody leave and join, and nothing piles up for an application that does not look.
"""

from __future__ import annotations

from .failure import Json
from .member import Change, Member, read_members


class Roster:
    """See the module."""

    def __init__(self) -> None:
        self.here: dict[str, Member] = {}
        self.count: int | None = None
        self.guests: int | None = None
        self.settling = False
        self.partial = False
        self.has_list = False
        # `here` goes back to a whole list: who appears has come, and who disappears has gone.
        self._is_exact = False
        # What news is measured against, and all that the application saw at its last look.
        self._known: dict[str, Member] = {}
        self._seen = self._state()

    def fold(self, event: str | None, data: Json) -> None:
        """Takes the next message. Events that only newer clients know change nothing."""
        if event not in ("$members", "$change"):
            return
        self.settling = bool(data.get("settling"))
        # What only adds to a sample leaves a sample.
        self.partial = bool(data.get("partial")) or (self.settling and self.partial)
        # While it is settling the last counts stand.
        self.count, self.guests = data.get("count", self.count), data.get("guests", self.guests)
        is_whole = event == "$members" and not self.settling
        self.has_list |= event == "$members"
        # A new dictionary each time: the application may await while it iterates over the old one.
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

    def take_news(self) -> Change | None:
        """What has changed since the last call, if anything."""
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
