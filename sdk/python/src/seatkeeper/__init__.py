"""Floating licence seats from a Seatkeeper cluster.

Begin with `checkout`, or with `Session` for several features. `seatkeeper.aio` is for asyncio.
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
from ._native import version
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
    "version",
]
