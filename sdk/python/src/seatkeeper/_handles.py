"""Base classes that the blocking and asyncio interfaces share."""

from __future__ import annotations

import ctypes
import enum
import os
import time
import warnings
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from ._errors import SeatkeeperError
from ._native import DETAIL_SIZE, PENDING, call, encode, library, milliseconds
from ._options import Options, spell
from ._workers import release_at_worker_exit

if TYPE_CHECKING:
    from typing_extensions import Unpack


class State(enum.Enum):
    """The state of a seat."""

    LOST = 0
    """The seat has expired, was revoked or was closed. The program must stop using it."""
    ACTIVE = 1
    """The seat is valid, and the last heartbeat succeeded in time."""
    EXPIRING = 2
    """The seat was not renewed in time, but is still valid during its grace period."""


@dataclass(frozen=True)
class Details:
    """The properties of a seat and its license.

    Attributes:
        feature: The name of the feature.
        version: The highest version of the feature that the license covers.
        count: The number of seats.
        lease_id: The ID of the lease.
        fencing_token: A number that increases with each grant. A service can verify it, together
            with the lease ID, to check that the lease is current.
        borrowed: Whether the seat is borrowed for offline use.
        license_id: The ID of the license.
        customer: The customer that the license was issued to.
        vendor: The vendor that issued the license.
        variant: Free text from the vendor, such as an edition.
        expires: When the license expires, or None if it never does.
    """

    feature: str
    version: str
    count: int
    lease_id: int
    fencing_token: int
    borrowed: bool
    license_id: str
    customer: str
    vendor: str
    variant: str
    expires: datetime | None


class Handle:
    _number: int
    _closed = False

    def __reduce__(self) -> str:
        # In another process, the handle would refer to a different seat or session.
        raise TypeError("seats and sessions cannot be pickled or copied: check out in each process")


class SessionHandle(Handle):
    def __init__(self, **options: Unpack[Options]) -> None:
        texts = [*map(encode, spell(options)), None]
        self._number = call("open", (ctypes.c_char_p * len(texts))(*texts))
        self._pid = os.getpid()
        release_at_worker_exit()

    def report_activity(self) -> None:
        """Report that the user is active. You can call this method for every input event.

        After the first report, a policy's idle timeout can reclaim the session's seats when the
        reports stop. With the option `reacquire`, the next report gets them back.
        """
        library().seatkeeper_report_activity(self._number)

    def _request(self, feature: str, count: int, wait: float | timedelta) -> int:
        if ctypes.c_int32(count).value != count:
            raise SeatkeeperError("invalid", f"count {count} is out of range")
        return call("request", self._number, encode(feature), count, milliseconds(wait))

    def _is_open(self) -> bool:
        """Return False after `close`, and in a forked child, which cannot close the session."""
        return not self._closed and self._pid == os.getpid()

    def _close(self) -> None:
        self._closed = True
        library().seatkeeper_close(self._number, None)


class SeatHandle(Handle):
    def __init__(self, session: SessionHandle, feature: str, number: int) -> None:
        self._number = number
        self._session = session
        self._feature = feature
        self._owns_session = False

    def __del__(self) -> None:
        # The seat stays in use, because a program may rely on a checkout whose result it ignores.
        if not self._closed and self._session._is_open():
            warnings.warn(
                f"unclosed seat of {self._feature!r}, which stays in use until its session is "
                "closed or the process exits",
                ResourceWarning,
                stacklevel=2,
            )

    @property
    def valid(self) -> bool:
        """Whether the program may use the seat now.

        The check reads the local clock and does not use the network. In a forked child, an
        inherited seat is valid for as long as the parent holds it.
        """
        return bool(library().seatkeeper_valid(self._number))

    def __bool__(self) -> bool:
        return self.valid

    @property
    def reacquiring(self) -> bool:
        """Whether the seat is lost and the library is trying to get it again."""
        return self._settled(0) is None

    def report_activity(self) -> None:
        """Call `Session.report_activity` for the seat's session."""
        self._session.report_activity()

    def ensure_valid(self) -> None:
        """Raise a `SeatkeeperError` that explains why the seat is not valid, unless it is valid."""
        if not self.valid:
            raise library().seatkeeper_last_error().contents.exception()

    @property
    def state(self) -> State:
        """The current state of the seat."""
        return self._change(State.LOST, 0) or State.LOST

    @property
    def remaining(self) -> timedelta:
        """How long the seat stays valid without further contact with the cluster."""
        return timedelta(milliseconds=library().seatkeeper_remaining_ms(self._number))

    @property
    def from_machine_license(self) -> bool:
        """Whether the seat comes from a machine license.

        Raises:
            SeatkeeperError: The seat is closed.
        """
        return self._detail("machine_license") == "true"

    def details(self) -> Details:
        """Return the current properties of the seat and its license.

        Raises:
            SeatkeeperError: The seat is closed.
        """
        expires = self._detail("expires").replace("Z", "+00:00")
        return Details(
            feature=self._detail("feature"),
            version=self._detail("version"),
            count=int(self._detail("count")),
            lease_id=int(self._detail("lease_id")),
            fencing_token=int(self._detail("fencing_token")),
            borrowed=self._detail("borrowed") == "true",
            license_id=self._detail("license_id"),
            customer=self._detail("customer"),
            vendor=self._detail("vendor"),
            variant=self._detail("variant"),
            expires=datetime.fromisoformat(expires) if expires else None,
        )

    def attribute(self, key: str) -> str | None:
        """Return a value that the vendor signed into the license, such as a limit on cores.

        The case of `key` is ignored. The result is None if the attribute is missing or empty.

        Raises:
            SeatkeeperError: The seat is closed.
        """
        return self._detail(f"attribute.{key}") or None

    def _detail(self, name: str) -> str:
        buffer = ctypes.create_string_buffer(DETAIL_SIZE)
        call("detail", self._number, encode(name), buffer, DETAIL_SIZE)
        return buffer.value.decode()

    def _granted(self, within_ms: int) -> bool:
        return call("wait", self._number, PENDING, within_ms) != PENDING

    def _settled(self, within_ms: int) -> bool | None:
        """Return whether the seat is valid, or None if the library is still trying to get it."""
        if self.valid:
            return True
        try:
            call("wait_valid", self._number, within_ms)
        except SeatkeeperError as error:
            return None if error.reason == "reacquiring" else False
        return True

    def _revision(self) -> str | None:
        """Return a text that differs after each change of the seat, or None once it is closed."""
        try:
            return self._detail("revision")
        except SeatkeeperError:
            return None

    def _change(self, known: State, within_ms: int) -> State | None:
        """Return the state if it differs from `known` or can no longer change, else None."""
        try:
            state = State(call("wait", self._number, known.value, within_ms))
        except SeatkeeperError as error:
            state = State.LOST
            if error.reason == "after_fork" and self.valid:
                # A forked child can neither wait in the library nor see a late heartbeat.
                state = State.ACTIVE
                time.sleep(within_ms / 1000 if state is known else 0)
            elif error.reason in ("closed", "after_fork"):
                return state
        return None if state is known else state

    def _close(self) -> None:
        self._closed = True
        if self._owns_session:
            self._session._close()
        else:
            library().seatkeeper_checkin(self._number, None)
