"""Conformance test driver. ../../conformance/doc_test.go describes its commands."""

import os
import signal
import sys
import threading
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from seatkeeper import Seat, SeatkeeperError, Session, State, checkout, machine_code

HOUR = timedelta(hours=1)
key, proxy, variant, job, display = sys.argv[1:]
session = Session(
    application="sdktest",
    user="Zoë 李",
    vendor_keys=[key],
    proxy=proxy,
    variant=variant,
    vendor_defined=job,
    display=display,
)
seats: dict[str, Seat] = {}
heard: list[State] = [State.ACTIVE]


def press_ctrl_c() -> None:
    sys.stdin.readline()
    os.kill(os.getpid(), signal.SIGINT)


def interrupt(seat: Seat) -> str:
    for call in (seat.wait_valid, seat.renew):
        threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT)).start()
        with suppress(KeyboardInterrupt):
            call()
            return "not interrupted"
    return "ok"


def run(command: str, feature: str) -> object:
    match command:
        case "take":
            seats[feature] = session.checkout(feature)
        case "queue":
            seats[feature] = session.checkout(feature, wait=HOUR)
        case "keep":
            seats[feature] = checkout(
                feature,
                vendor_keys=[key],
                reacquire=True,
                timeout=HOUR,
                connection_file=Path("connection.txt"),
            )
            seats[feature].on_change(heard.append)
        case "licensed":
            seats[feature] = checkout(feature, vendor_keys=[key], license_path=Path("licénses 李"))
        case "code":
            return machine_code(feature)
        case "machine":
            return str(seats[feature].from_machine_license).lower()
        case "heard":
            return "lost" if heard[-1] is State.LOST else "valid"
        case "await":
            return str(seats[feature].wait_valid()).lower()
        case "active":
            seats[feature].report_activity()
            return run("await", feature)
        case "reacquiring":
            return str(seats[feature].reacquiring).lower()
        case "interrupt":
            return interrupt(seats[feature])
        case "renew":
            seats[feature].renew()
        case "borrow":
            seats[feature].borrow(HOUR)
        case "return":
            seats[feature].return_borrowed()
        case "checkin":
            seats[feature].close()
        case "valid":
            return str(seats[feature].valid).lower()
        case "remaining":
            return seats[feature].remaining // timedelta(milliseconds=1)
        case "cancel":
            threading.Thread(target=press_ctrl_c).start()
            with suppress(KeyboardInterrupt):
                return session.checkout(feature, wait=HOUR)
        case "lose":
            state = seats[feature].state
            while state is not State.LOST:
                state = seats[feature].wait_for_change(state)
        case "show":
            seats[feature].ensure_valid()
            d = seats[feature].details()
            borrowed = str(d.borrowed).lower()
            return f"{d.lease_id} {d.fencing_token} {borrowed} {d.customer} {d.expires:%Y}"
        case "terms":
            d = seats[feature].details()
            cores = seats[feature].attribute("Cores") or "none"
            return f"{d.vendor}/{d.variant}/{d.expires:%Y}/{cores}"
        case "tuned":
            Session(
                vendor_keys=[key],
                booking_optional=True,
                mark_file=Path("marks"),
                check_interval=HOUR,
                attempt_timeout=1.5,
                retry_count=5,
                retry_interval=2,
            ).checkout(feature)
        case _:
            return "unknown command"
    return "ok"


for line in sys.stdin:
    try:
        print(run(*line.split()), flush=True)
    except SeatkeeperError as error:
        print(f"{error.reason}: {error}", flush=True)
