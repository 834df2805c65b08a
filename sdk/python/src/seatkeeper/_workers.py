"""Releases the seats of a `multiprocessing` worker when the worker exits.

Workers that the "fork" and "forkserver" methods start exit with `os._exit`, which skips the exit
handlers of Python and C. They do run the finalizers of `multiprocessing`. A worker that is
terminated gets SIGTERM, which the library handles.
"""

import functools
import sys
import threading

from ._native import library

# Finalizers with a negative priority run after the worker has joined its own child processes, which
# may have inherited its seats.
_PRIORITY = -1000


def release_at_worker_exit() -> None:
    """Arrange for this process to release its seats at exit, if it is or becomes a worker."""
    if "multiprocessing" in sys.modules:  # every worker has imported it
        _register()


@functools.cache
def _register() -> None:
    from multiprocessing import util

    def add_finalizer(_: object = None) -> None:
        util.Finalize(None, _finalize, exitpriority=_PRIORITY)

    add_finalizer()
    # A new worker discards all finalizers after it has imported the main module, which may already
    # have checked out a seat.
    util.register_after_fork(_finalize, add_finalizer)


def _finalize() -> None:
    import multiprocessing

    if multiprocessing.parent_process() is None or multiprocessing.get_start_method() == "spawn":
        return  # exit handlers will run, and the program's own handlers may still need their seats
    if _other_threads():
        # Python joins these threads after the finalizers, and then it also joins the new one.
        threading.Thread(target=_release_after_threads, name="seatkeeper", daemon=False).start()
    else:
        library().seatkeeper_close_all()


def _other_threads() -> list[threading.Thread]:
    ignored = (threading.current_thread(), threading.main_thread())
    return [t for t in threading.enumerate() if t.is_alive() and not t.daemon and t not in ignored]


def _release_after_threads() -> None:
    while threads := _other_threads():
        threads[0].join()
    library().seatkeeper_close_all()
