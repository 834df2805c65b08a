"""The asyncio interface of Seatkeeper.

Waiting for a seat does not occupy a thread. To cancel the wait, cancel its task.
"""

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

# Polling intervals in seconds. The first is short, because most checkouts finish immediately.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 0.1


class Seat(SeatHandle):
    """A checked-out seat, which is renewed in the background until it is closed.

    Use it in an `async with` statement to release it automatically.
    """

    async def wait_valid(self) -> bool:
        """Return whether the seat is valid, but first wait while the seat is `reacquiring`."""
        while (valid := self._settled(0)) is None:
            await asyncio.sleep(_LONGEST_PAUSE)
        return valid

    async def changes(self) -> AsyncIterator[State]:
        """Yield the current state, and then the state after each change until the seat is closed.

        The same state can appear twice in a row: when the seat has a new fencing token, and when
        the library starts or stops trying to get a lost seat again.
        """
        seen = None
        while (revision := self._revision()) is not None:
            if revision != seen:
                seen = revision
                yield self.state
            await asyncio.sleep(_LONGEST_PAUSE)

    async def wait_for_change(self, known: State) -> State:
        """Wait until the state differs from `known` or the seat is closed, and return the state."""
        while (state := self._change(known, 0)) is None:
            await asyncio.sleep(_LONGEST_PAUSE)
        return state

    async def renew(self) -> None:
        """Renew the seat immediately, or check it out again if it was lost.

        Valid seats are renewed automatically, and the option `reacquire` recovers lost ones, so
        few programs need this method.

        Raises:
            SeatkeeperError: The renewal failed, or an operator revoked the seat.
        """
        await asyncio.to_thread(call, "renew", self._number)

    async def borrow(self, term: float | timedelta) -> None:
        """Borrow the seat, so that this and later runs of the program can use it offline.

        Args:
            term: How long to borrow the seat for, in seconds or as a timedelta.

        Raises:
            SeatkeeperError: Borrowing was denied, or the cluster is unreachable.
        """
        await asyncio.to_thread(call, "borrow", self._number, milliseconds(term))

    async def return_borrowed(self) -> None:
        """Return a borrowed seat to the cluster early, and close it.

        Raises:
            SeatkeeperError: The seat is not borrowed, or the cluster is unreachable.
        """
        await asyncio.to_thread(call, "return", self._number)
        await self.aclose()

    async def aclose(self) -> None:
        """Release the seat.

        If the cluster is unreachable, the seat becomes free when its lease expires. A borrowed seat
        stays borrowed.
        """
        await asyncio.shield(asyncio.to_thread(self._close))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class Session(SessionHandle):
    """A session holds any number of seats and renews them with one heartbeat.

    The keyword arguments are described in `seatkeeper.Options`. A session does not use the network
    until its first checkout. Use it in an `async with` statement to close it automatically.
    """

    async def checkout(self, feature: str, *, count: int = 1, wait: float | timedelta = 0) -> Seat:
        """Check out seats of a feature.

        A matching machine license or borrowed seat is used first.

        Args:
            feature: A feature name such as "cad", optionally with a minimum version, as in
                "cad:2026.1".
            count: The number of seats.
            wait: How long to wait in the queue if no seat is free, in seconds or as a timedelta.

        Raises:
            NoSeatsError: All seats are in use.
            SeatkeeperError: The checkout failed for another reason.
        """
        seat = Seat(self, feature, self._request(feature, count, wait))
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
        """Release all seats of the session, and cancel its pending checkouts."""
        await asyncio.shield(asyncio.to_thread(self._close))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


@asynccontextmanager
async def checkout(
    feature: str, *, count: int = 1, wait: float | timedelta = 0, **options: Unpack[Options]
) -> AsyncIterator[Seat]:
    """Check out seats of a feature for the duration of an `async with` block.

    Example:
        async with aio.checkout("cad", vendor_keys=[VENDOR_KEY], reacquire=True) as seat:
            while await seat.wait_valid():
                await work()

    Args:
        feature: A feature name such as "cad", optionally with a minimum version, as in
            "cad:2026.1".
        count: The number of seats.
        wait: How long to wait in the queue if no seat is free, in seconds or as a timedelta.
        **options: Options for the session. See `seatkeeper.Options`.

    Raises:
        NoSeatsError: All seats are in use.
        SeatkeeperError: The checkout failed for another reason.
    """
    async with Session(**options) as session:
        # This reference prevents a ResourceWarning if the block does not name the seat.
        seat = await session.checkout(feature, count=count, wait=wait)
        yield seat
