"""Checks out, renews and checks in through a follower, with a client generated from the document.

SEATKEEPER_ADDR, SEATKEEPER_CACERT and SEATKEEPER_TOKEN describe the follower.
"""

import os
import secrets
import ssl

from seatkeeper_client import AuthenticatedClient
from seatkeeper_client.api.cluster import status
from seatkeeper_client.api.seats import checkin, checkout, renew
from seatkeeper_client.api.system import health
from seatkeeper_client.models import (
    CheckinRequest,
    CheckinResponse,
    CheckoutRequest,
    CheckoutResponse,
    NodeHealth,
    Problem,
    RenewRequest,
    RenewResponse,
    StatusResponse,
)


def connect(token: str) -> AuthenticatedClient:
    tls = ssl.create_default_context(cafile=os.environ["SEATKEEPER_CACERT"])
    return AuthenticatedClient(os.environ["SEATKEEPER_ADDR"], token=token, verify_ssl=tls)


def seats_in_use(client: AuthenticatedClient) -> int:
    response = status.sync(client=client)
    assert isinstance(response, StatusResponse), response
    return sum(pool.in_use for pool in response.pools)


def main() -> None:
    client = connect(os.environ["SEATKEEPER_TOKEN"])
    node = health.sync(client=client)
    assert isinstance(node, NodeHealth) and node.standby, f"not a follower: {node}"

    session, secret = secrets.token_hex(16), secrets.token_hex(16)
    request = CheckoutRequest(
        session_id=session, session_secret=secret, seq="1", feature="cad", count=2, user="ann"
    )
    refused = checkout.sync(client=connect("wrong"), body=request)
    assert isinstance(refused, Problem) and refused.reason == "unauthenticated", refused

    granted = checkout.sync(client=client, body=request)
    assert isinstance(granted, CheckoutResponse), granted
    (lease,) = granted.leases
    assert (lease.feature, lease.seats, seats_in_use(client)) == ("cad", [1, 2], 2), lease

    renewed = renew.sync(client=client, body=RenewRequest(session, secret))
    assert isinstance(renewed, RenewResponse), renewed
    assert [held.id for held in renewed.leases] == [lease.id] and not renewed.lost, renewed

    released = checkin.sync(client=client, body=CheckinRequest(session, secret, seq="2"))
    assert isinstance(released, CheckinResponse), released
    assert [gone.id for gone in released.released] == [lease.id], released
    assert seats_in_use(client) == 0
    print(f"checked out, renewed and checked in lease {lease.id} through {node.node}")


if __name__ == "__main__":
    main()
