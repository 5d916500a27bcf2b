"""The id of a user as text, which is the same in a token, in a topic and as the author of a message."""

from __future__ import annotations

import math


def user_id(user: object) -> str:
    """Validates an id, and rejects values such as `None` that would give many users the same name."""
    is_nan = isinstance(user, float) and math.isnan(user)
    has_text = isinstance(user, (str, int, float)) or type(user).__str__ is not object.__str__
    # Django's `AnonymousUser` has a string form, but it is the same for all visitors.
    is_anonymous = getattr(user, "is_anonymous", False) is True
    if not has_text or is_nan or is_anonymous or isinstance(user, (bool, bytes)) or str(user) == "":
        raise TypeError(f"a user has an id that is a string, a number or a UUID, not {user!r}")
    return str(user)
