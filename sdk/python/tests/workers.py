"""Usage: workers.py START_METHOD SCENARIO

Ends worker processes that hold seats. ../../conformance/hosts_test.go describes how it is run.
"""

import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing.connection import Connection

import seatkeeper

# A worker that is not forked from the main process imports this module before it starts its task.
early_seat = seatkeeper.checkout("many") if "--on-import" in sys.argv else None


def hold(_: int = 0) -> bool:
    """Check out a seat, and leave it open."""
    return seatkeeper.checkout("many").valid


def pool_join() -> None:
    pool = multiprocessing.Pool(2)
    assert all(pool.map(hold, range(4), 1))
    pool.close()
    pool.join()


def pool_terminate() -> None:
    """Terminate one worker that is busy, and one that is idle and therefore already exiting."""
    with multiprocessing.Pool(2) as pool:
        assert all(pool.map(hold, range(4), 1))
        pool.apply_async(time.sleep, (3600,))
        assert pool.apply(hold)


def executor() -> None:
    with ProcessPoolExecutor(2) as pool:
        assert all(pool.map(hold, range(4)))


def hold_and_fail() -> None:
    sys.exit(3 if hold() else 1)


def hold_in_thread(results: Connection) -> None:
    seat = early_seat or seatkeeper.checkout("many")

    def outlive_task() -> None:
        threading.main_thread().join()
        seat.renew()
        results.send(seat.valid)

    threading.Thread(target=outlive_task).start()


def process() -> None:
    """One worker exits with an error. In the other, a thread needs the seat after the task ends."""
    failing = multiprocessing.Process(target=hold_and_fail)
    failing.start()
    sys.argv.append("--on-import")  # unlike the environment, this reaches a fork server's workers
    results, sender = multiprocessing.Pipe()
    threaded = multiprocessing.Process(target=hold_in_thread, args=(sender,))
    threaded.start()
    sender.close()
    assert results.recv()
    failing.join()
    threaded.join()
    assert (failing.exitcode, threaded.exitcode) == (3, 0)


def use_inherited(seat: seatkeeper.Seat, parent: Connection) -> None:
    with seat:
        assert seat.valid
        seat.ensure_valid()
        assert seat.state is not seatkeeper.State.LOST
    try:
        hold()
    except seatkeeper.SeatkeeperError as error:
        parent.send((error.reason, error.message))
    parent.recv()


def watch_inherited(seat: seatkeeper.Seat, parent: Connection) -> None:
    parent.send(seat.valid)
    assert seat.wait_for_change(seat.state, 60) is seatkeeper.State.LOST
    assert not seat.valid


def inherited() -> None:
    """Children use the parent's seat. Only the parent can release it."""
    with seatkeeper.checkout("many") as seat:
        for terminate in (False, True):
            ours, theirs = multiprocessing.Pipe()
            child = multiprocessing.Process(target=use_inherited, args=(seat, theirs))
            child.start()
            theirs.close()
            reason, message = ours.recv()
            assert reason == "after_fork" and 'get_context("spawn")' in message, message
            if terminate:
                child.terminate()
            else:
                ours.send("exit")
            child.join()
            assert child.exitcode == (-15 if terminate else 0)
        lease = seat.details().lease_id
        if (pid := os.fork()) == 0:
            sys.exit()  # leaves the "with" block, and runs all exit handlers
        assert os.waitpid(pid, 0)[1] == 0
        seat.renew()  # would check out a new lease if a child had released the old one
        assert seat.details().lease_id == lease

        ours, theirs = multiprocessing.Pipe()
        watcher = multiprocessing.Process(target=watch_inherited, args=(seat, theirs))
        watcher.start()
        assert ours.recv()
    watcher.join()
    assert watcher.exitcode == 0


SCENARIOS: list[Callable[[], None]] = [pool_join, pool_terminate, executor, process, inherited]

if __name__ == "__main__":
    multiprocessing.set_start_method(sys.argv[1])
    {scenario.__name__: scenario for scenario in SCENARIOS}[sys.argv[2]]()
