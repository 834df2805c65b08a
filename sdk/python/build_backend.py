"""The build backend that pip uses to install the package from git or from a checkout.

A wheel needs the native library, so this backend runs the same make rules as "make sdk-python".
"""

import shutil
import subprocess
import sys
from pathlib import Path

_REPOSITORY = Path(__file__).resolve().parent.parent.parent
_SCRIPT = _REPOSITORY / "sdk" / "build-from-source.sh"


def build_wheel(
    wheel_directory: str,
    config_settings: dict[str, object] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the wheel for this machine, and return its file name (see PEP 517)."""
    if sys.platform == "win32":
        sys.exit('seatkeeper cannot be built on Windows: run "make sdk-python" on Linux instead')
    if not _SCRIPT.exists():
        sys.exit("seatkeeper cannot be built from sdk/python alone: use the whole repository")
    status = subprocess.call(["/bin/sh", _SCRIPT, "wheels", f"WHEEL_PYTHON={sys.executable}"])
    if status != 0:
        sys.exit(status)  # the script has printed the cause, which a traceback would only bury
    (wheel,) = (_REPOSITORY / "bin" / "from-source").glob("*.whl")
    shutil.copy(wheel, wheel_directory)
    return wheel.name


def build_sdist(sdist_directory: str, config_settings: dict[str, object] | None = None) -> str:
    """Refuse to build a source distribution, because it would lack the library's source."""
    sys.exit("seatkeeper has no source distribution: build a wheel instead")
