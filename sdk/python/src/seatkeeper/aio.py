"""Seats for asyncio. Waiting occupies no thread, and can be cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import TYPE_CHECKING

from ._handles import SeatHandle, SessionHandle, State
from ._native import call, milliseconds
from ._options import Options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

__all__ = ["Seat", "Session", "checkout"]

# Seconds between two looks at a seat's state. Most checkouts are answered at once.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 0.1


class Seat(SeatHandle):
    """A granted seat, kept until it is closed or the program ends."""

    async def wait_for_change(self, known: State) -> State:
        """Return the state once it is not `known`, or the seat is closed."""
        while (state := self._change(known, 0)) is None:
            await asyncio.sleep(_LONGEST_PAUSE)
        return state

    async def renew(self) -> None:
        """Renew the seat now, or take a lost one again."""
        await asyncio.to_thread(call, "renew", self._number)

    async def borrow(self, term: float | timedelta) -> None:
        """Make the seat usable without network for so many seconds, also in later runs."""
        await asyncio.to_thread(call, "borrow", self._number, milliseconds(term))

    async def return_borrowed(self) -> None:
        """Give a borrowed seat back before its end, and close it."""
        await asyncio.to_thread(call, "return", self._number)
        await self.aclose()

    async def aclose(self) -> None:
        """Give the seat back. If the cluster is away, it comes back by expiry."""
        await asyncio.shield(asyncio.to_thread(self._close))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class Session(SessionHandle):
    """Several seats with one heartbeat. Opening it uses no network."""

    async def checkout(self, feature: str, *, count: int = 1, wait: float | timedelta = 0) -> Seat:
        """Take seats of "feature" or "feature:least version"; queue for up to `wait` seconds."""
        seat = Seat(self._request(feature, count, wait))
        try:
            pause = _FIRST_PAUSE
            while not seat._granted(0):
                await asyncio.sleep(pause)
                pause = min(2 * pause, _LONGEST_PAUSE)
        except BaseException:
            await seat.aclose()
            raise
        return seat

    async def aclose(self) -> None:
        """Give back all seats, and end the checkouts that wait."""
        await asyncio.shield(asyncio.to_thread(self._close))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


@asynccontextmanager
async def checkout(
    feature: str, *, count: int = 1, wait: float | timedelta = 0, **options: Unpack[Options]
) -> AsyncIterator[Seat]:
    """Do the whole licence check: `async with checkout("cad") as seat`."""
    async with Session(**options) as session:
        yield await session.checkout(feature, count=count, wait=wait)
