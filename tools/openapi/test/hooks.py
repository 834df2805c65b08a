"""Lets schemathesis test the operations that could otherwise block or disturb the others."""

import os
import time
from typing import Any

import requests
import schemathesis

MAX_WAIT_MS = 600_000  # the server refuses a longer wait immediately


@schemathesis.hook
def before_call(context: Any, case: schemathesis.Case[Any], kwargs: dict[str, Any]) -> None:
    """Shortens the waits that a random request asks for."""
    if isinstance(case.body, dict):
        wait = str(case.body.get("wait_ms"))
        if wait.isascii() and wait.isdigit() and 50 < int(wait) <= MAX_WAIT_MS:
            case.body["wait_ms"] = 50
    if case.path_parameters.get("name") == "profile":
        case.path_parameters["name"] = "heap"  # a CPU profile takes up to a minute


@schemathesis.hook
def after_call(context: Any, case: schemathesis.Case[Any], response: schemathesis.Response) -> None:
    """Waits for the new leader after a transfer, because 503 is a correct response until then."""
    if case.path != "/v1/operator/transfer-leader" or response.status_code != 200:
        return
    url = os.environ["SEATKEEPER_ADDR"] + "/v1/status"
    token = {"Authorization": "Bearer " + os.environ["SEATKEEPER_TOKEN"]}
    deadline = time.monotonic() + 60
    while not requests.get(url, headers=token, verify=os.environ["SEATKEEPER_CACERT"]).ok:
        assert time.monotonic() < deadline, "there is no leader after a leadership transfer"
        time.sleep(0.05)
