from __future__ import annotations

import math
import time
from datetime import timedelta
from typing import TYPE_CHECKING

from ._handles import SeatHandle, SessionHandle, State
from ._native import call, milliseconds
from ._options import Options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

# Python runs signal handlers, and so raises KeyboardInterrupt, only between calls into C.
_SLICE_MS = 100


class Seat(SeatHandle):
    """A granted seat, kept until it is closed or the program ends. Thread-safe."""

    def wait_for_change(self, known: State, timeout: float | timedelta = math.inf) -> State:
        """Return the state once it is not `known`, the seat is closed or the seconds are over."""
        deadline = time.monotonic() + milliseconds(timeout) / 1000
        while (left := milliseconds(deadline - time.monotonic())) > 0:
            if (state := self._change(known, min(left, _SLICE_MS))) is not None:
                return state
        return self.state

    def renew(self) -> None:
        """Renew the seat now, or take a lost one again."""
        call("renew", self._number)

    def borrow(self, term: float | timedelta) -> None:
        """Make the seat usable without network for so many seconds, also in later runs."""
        call("borrow", self._number, milliseconds(term))

    def return_borrowed(self) -> None:
        """Give a borrowed seat back before its end, and close it."""
        call("return", self._number)
        self.close()

    def close(self) -> None:
        """Give the seat back. If the cluster is away, it comes back by expiry."""
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Session(SessionHandle):
    """Several seats with one heartbeat. Opening it uses no network. Thread-safe."""

    def checkout(self, feature: str, *, count: int = 1, wait: float | timedelta = 0) -> Seat:
        """Take seats of "feature" or "feature:least version"; queue for up to `wait` seconds."""
        seat = Seat(self._request(feature, count, wait))
        try:
            while not seat._granted(_SLICE_MS):
                pass
        except BaseException:
            seat.close()
            raise
        return seat

    def close(self) -> None:
        """Give back all seats, and end the checkouts that wait."""
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def checkout(
    feature: str, *, count: int = 1, wait: float | timedelta = 0, **options: Unpack[Options]
) -> Seat:
    """Do the whole licence check: `Session.checkout` in a session that ends with the seat."""
    session = Session(**options)
    try:
        seat = session.checkout(feature, count=count, wait=wait)
    except BaseException:
        session.close()
        raise
    seat._own_session = session
    return seat
