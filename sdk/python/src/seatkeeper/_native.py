"""ctypes bindings to libseatkeeper."""

import atexit
import ctypes
import functools
import math
import sys
from ctypes import POINTER, c_bool, c_char, c_char_p, c_int32, c_int64, c_size_t, c_uint64
from datetime import timedelta
from pathlib import Path

from ._errors import BY_REASON, LibraryError, SeatkeeperError

PENDING = 3
DETAIL_SIZE = 1024
_AFTER_FORK_ADVICE = (
    '. To check out in workers, start them with multiprocessing.get_context("spawn")'
)
_LOAD_ADVICE = (
    "if you bundle your program, include that file, "
    "and keep it out of zip files and noexec directories"
)


class Error(ctypes.Structure):
    _fields_ = (("reason", c_char * 64), ("message", c_char * 960))

    def exception(self) -> SeatkeeperError:
        reason, message = self.reason.decode(), self.message.decode()
        if reason == "after_fork":
            message += _AFTER_FORK_ADVICE
        return BY_REASON.get(reason, SeatkeeperError)(reason, message)


_ERROR = POINTER(Error)
_SIGNATURES: dict[str, tuple[type | None, list[type]]] = {
    "version": (c_char_p, []),
    "last_error": (_ERROR, []),
    "open": (c_uint64, [POINTER(c_char_p), _ERROR]),
    "close": (c_bool, [c_uint64, _ERROR]),
    "close_all": (None, []),
    "report_activity": (None, [c_uint64]),
    "request": (c_uint64, [c_uint64, c_char_p, c_int32, c_int64, _ERROR]),
    "checkin": (c_bool, [c_uint64, _ERROR]),
    "valid": (c_bool, [c_uint64]),
    "wait_valid": (c_bool, [c_uint64, c_int64, _ERROR]),
    "remaining_ms": (c_int64, [c_uint64]),
    "wait": (c_int32, [c_uint64, c_int32, c_int64, _ERROR]),
    "renew": (c_bool, [c_uint64, _ERROR]),
    "borrow": (c_bool, [c_uint64, c_int64, _ERROR]),
    "return": (c_bool, [c_uint64, _ERROR]),
    "detail": (c_bool, [c_uint64, c_char_p, c_char_p, c_size_t, _ERROR]),
    "machine_code": (c_bool, [c_char_p, c_char_p, c_size_t, _ERROR]),
}


@functools.cache
def library() -> ctypes.CDLL:
    """Load the library on first use, so that a program can import the package and then fork."""
    suffix = {"win32": "dll", "darwin": "dylib"}.get(sys.platform, "so")
    try:
        loaded = ctypes.CDLL(str(Path(__file__).with_name(f"libseatkeeper.{suffix}")))
    except OSError as error:
        message = f"cannot load the native library ({error}): {_LOAD_ADVICE}"
        raise LibraryError("system", message) from error
    for name, signature in _SIGNATURES.items():
        function = getattr(loaded, f"seatkeeper_{name}")
        function.restype, function.argtypes = signature
    # After a KeyboardInterrupt, Python exits without running C exit handlers.
    atexit.register(loaded.seatkeeper_close_all)
    return loaded


def call(name: str, *arguments: object) -> int:
    """Call a C function, and raise its error if it returns zero."""
    error = Error()
    result: int = getattr(library(), f"seatkeeper_{name}")(*arguments, error)
    if not result:
        raise error.exception()
    return result


def encode(text: str) -> bytes:
    if "\0" in text:
        raise SeatkeeperError("invalid", "a name or option contains a NUL character")
    return text.encode(errors="surrogatepass")  # let the library reject invalid UTF-8


def milliseconds(time: float | timedelta) -> int:
    seconds = time.total_seconds() if isinstance(time, timedelta) else time
    return math.ceil(max(min(seconds * 1000, 2**62), -1))  # clamp, or ctypes would overflow


def machine_code(vendor: str) -> str:
    """Return this machine's code, for which you sign a machine license.

    The call starts the library, so a child that is forked afterward cannot check out seats.

    Args:
        vendor: The vendor name in your public key. Each vendor gets a different code.

    Raises:
        SeatkeeperError: The operating system has no machine ID, as in many containers.
    """
    buffer = ctypes.create_string_buffer(DETAIL_SIZE)
    call("machine_code", encode(vendor), buffer, DETAIL_SIZE)
    return buffer.value.decode()


def version() -> str:
    """Return the library's version, which matches the server release that it was built with."""
    return bytes(library().seatkeeper_version()).decode()
