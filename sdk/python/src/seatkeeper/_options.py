from collections.abc import Iterator, Sequence
from datetime import timedelta
from os import PathLike
from typing import TypedDict

from ._errors import SeatkeeperError
from ._native import milliseconds


class Options(TypedDict, total=False):
    """Keyword arguments of a session. What is left out comes from the environment."""

    servers: str
    """The nodes, with commas between."""
    vendor_keys: Sequence[str]
    """Accept only seats of licences that one of these keys signed."""
    require_bound: bool
    refuse_forked: bool
    application: str
    """A name under which the next run finds the seats of one that crashed."""
    state_file: str | PathLike[str]
    env_prefix: str
    token: str
    tenant: str
    ca_cert: str | PathLike[str]
    client_cert: str | PathLike[str]
    client_key: str | PathLike[str]
    forward: bool
    user: str
    host: str
    project: str
    instance_id: str
    booking: str
    borrow_folder: str | PathLike[str]
    timeout: float | timedelta
    """How many seconds a call tries to reach the cluster."""
    keep_signals: bool
    """Install no handler for SIGTERM and SIGHUP."""


def spell(options: Options) -> Iterator[str]:
    """Write the options as seatkeeper_open reads them."""
    for name, value in options.items():
        if name == "vendor_keys":
            keys = options["vendor_keys"]
            if not keys or isinstance(keys, str):  # a missing key must not turn the check off
                raise SeatkeeperError("invalid", "vendor_keys: want a list of one or more keys")
            yield from (f"vendor_key={key}" for key in keys)
        elif value is None:
            continue
        elif name == "timeout":
            yield f"timeout_ms={milliseconds(options['timeout'])}"
        elif isinstance(value, PathLike):
            yield f"{name}={value.__fspath__()}"
        elif isinstance(value, str | int):
            yield f"{name}={value}"
        else:
            raise TypeError(f"option {name} cannot be a {type(value).__name__}")
