"""Client for the Seatkeeper floating license server.

Call `checkout` to get a seat from the cluster that SEATKEEPER_ADDR names:

    with seatkeeper.checkout("cad", vendor_keys=[VENDOR_KEY], reacquire=True) as seat:
        while seat.wait_valid():
            work()

Use a `Session` to hold several features with one heartbeat, and `seatkeeper.aio` with asyncio.
Failed calls raise `SeatkeeperError` or one of its subclasses.
"""

from ._blocking import Seat, Session, checkout
from ._errors import (
    NoFeatureError,
    NoSeatsError,
    NotGenuineError,
    SeatkeeperError,
    UnreachableError,
)
from ._handles import Details, State
from ._native import machine_code, version
from ._options import Options

__all__ = [
    "Details",
    "NoFeatureError",
    "NoSeatsError",
    "NotGenuineError",
    "Options",
    "Seat",
    "SeatkeeperError",
    "Session",
    "State",
    "UnreachableError",
    "checkout",
    "machine_code",
    "version",
]
