from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING

from ._handles import SeatHandle, SessionHandle, State
from ._native import call, milliseconds
from ._options import Options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

# The longest single wait in C. Python runs signal handlers, which raise KeyboardInterrupt, only
# between calls into C.
_SLICE_MS = 100


def _call_interruptibly(name: str, *arguments: object) -> None:
    """Call a C function that can block. After an interrupt, it finishes in the background."""
    failures: list[Exception] = []
    finished = threading.Event()

    def run() -> None:
        try:
            call(name, *arguments)
        except Exception as error:
            failures.append(error)
        finally:
            finished.set()

    try:
        threading.Thread(target=run, name="seatkeeper", daemon=True).start()
    except RuntimeError:  # Python is exiting, or the process has reached its limit on threads
        run()
    while not finished.wait(_SLICE_MS / 1000):
        pass
    if failures:
        raise failures[0]


class Seat(SeatHandle):
    """A checked-out seat, which is renewed in the background until it is closed.

    Use it in a `with` statement to release it automatically. A seat is true in a boolean context
    while it is valid. Seats are thread-safe, but cannot be pickled. A forked child can check an
    inherited seat, but only the parent can renew or release it.

    A seat that is garbage-collected without being closed stays in use, and Python issues a
    `ResourceWarning`.
    """

    def wait_valid(self, timeout: float | timedelta = math.inf) -> bool:
        """Return whether the seat is valid, but first wait while the seat is `reacquiring`.

        If the result is false, `ensure_valid` explains the loss. `timeout` is in seconds or a
        timedelta.
        """
        deadline = time.monotonic() + milliseconds(timeout) / 1000
        while (left := milliseconds(deadline - time.monotonic())) > 0:
            if (valid := self._settled(min(left, _SLICE_MS))) is not None:
                return valid
        return self.valid

    def on_change(self, callback: Callable[[State], object]) -> None:
        """Call `callback` with the current state, and then after each change.

        The callback runs on a daemon thread until the seat is closed, and its exceptions are
        logged. It can get the same state twice in a row: when the seat has a new fencing token,
        and when the library starts or stops trying to get a lost seat again.
        """

        def watch() -> None:
            seen = None
            while (revision := self._revision()) is not None:
                if revision != seen:
                    seen = revision
                    try:
                        callback(self.state)
                    except Exception:
                        logging.getLogger("seatkeeper").exception("the callback of a seat failed")
                time.sleep(_SLICE_MS / 1000)

        threading.Thread(target=watch, name="seatkeeper", daemon=True).start()

    def wait_for_change(self, known: State, timeout: float | timedelta = math.inf) -> State:
        """Wait until the state differs from `known`, and return the current state.

        The method also returns when the seat is closed or `timeout` has passed. `timeout` is in
        seconds or a timedelta.
        """
        deadline = time.monotonic() + milliseconds(timeout) / 1000
        while (left := milliseconds(deadline - time.monotonic())) > 0:
            if (state := self._change(known, min(left, _SLICE_MS))) is not None:
                return state
        return self.state

    def renew(self) -> None:
        """Renew the seat immediately, or check it out again if it was lost.

        Valid seats are renewed automatically, and the option `reacquire` recovers lost ones, so
        few programs need this method.

        Raises:
            SeatkeeperError: The renewal failed, or an operator revoked the seat.
        """
        _call_interruptibly("renew", self._number)

    def borrow(self, term: float | timedelta) -> None:
        """Borrow the seat, so that this and later runs of the program can use it offline.

        Args:
            term: How long to borrow the seat for, in seconds or as a timedelta.

        Raises:
            SeatkeeperError: Borrowing was denied, or the cluster is unreachable.
        """
        _call_interruptibly("borrow", self._number, milliseconds(term))

    def return_borrowed(self) -> None:
        """Return a borrowed seat to the cluster early, and close it.

        Raises:
            SeatkeeperError: The seat is not borrowed, or the cluster is unreachable.
        """
        _call_interruptibly("return", self._number)
        self.close()

    def close(self) -> None:
        """Release the seat.

        If the cluster is unreachable, the seat becomes free when its lease expires. A borrowed seat
        stays borrowed.
        """
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Session(SessionHandle):
    """A session holds any number of seats and renews them with one heartbeat.

    The keyword arguments are described in `seatkeeper.Options`. A session does not use the network
    until its first checkout. Use it in a `with` statement to close it automatically. Sessions are
    thread-safe.
    """

    def checkout(self, feature: str, *, count: int = 1, wait: float | timedelta = 0) -> Seat:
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
            while not seat._granted(_SLICE_MS):
                pass
        except BaseException:
            seat.close()
            raise
        return seat

    def close(self) -> None:
        """Release all seats of the session, and cancel its pending checkouts."""
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def checkout(
    feature: str, *, count: int = 1, wait: float | timedelta = 0, **options: Unpack[Options]
) -> Seat:
    """Check out seats of a feature in a new session, which is closed together with the seat.

    Example:
        with seatkeeper.checkout("cad", vendor_keys=[VENDOR_KEY], reacquire=True) as seat:
            while seat.wait_valid():
                work()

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
    session = Session(**options)
    try:
        seat = session.checkout(feature, count=count, wait=wait)
    except BaseException:
        session.close()
        raise
    seat._owns_session = True
    return seat
