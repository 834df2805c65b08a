"""Sends valid requests to a follower, and validates each response against the document.

Random requests are mostly refused, so they rarely show a successful response that has data in it.
These requests do. They also leave leases, bookings and other state for the random requests to find.

The argument is the installed license, which has 10 seats of cad and 1 of mesh.
"""

import base64
import os
import secrets
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import schemathesis

Json = dict[str, Any]

# The operations that cannot succeed here, with the reason.
UNREACHABLE = {
    "POST /v1/acl/bootstrap": "authentication is already enabled",
    "POST /v1/signin/start": "needs an identity provider",
    "POST /v1/signin/finish": "needs an identity provider",
    "POST /v1/operator/add-peer": "needs a fourth node",
    "POST /v1/operator/join": "needs a cluster that has its CA key",
    "POST /v1/operator/replace-peer": "needs a dead node",
    "POST /v1/operator/remove-peer": "needs a dead node",
    "POST /v1/operator/retire-peer": "needs a fourth node",
    "POST /v1/operator/admit-peer": "needs a retired node",
    "POST /v1/operator/lift-fence": "needs a restore",
    "POST /v1/sys/ticket-keys": "only nodes can call it",
}


class Node:
    """Sends requests, and records the operations that have succeeded."""

    def __init__(self) -> None:
        config = schemathesis.Config.from_path(Path(__file__).with_name("schemathesis.toml"))
        self.ca = os.environ["SEATKEEPER_CACERT"]
        url = os.environ["SEATKEEPER_ADDR"] + "/v1/openapi.json"
        self.schema = schemathesis.openapi.from_url(url, config=config, verify=self.ca)
        self.succeeded: set[str] = set()

    def routes(self) -> set[str]:
        paths = self.schema.raw_schema["paths"]
        return {f"{method.upper()} {path}" for path in paths for method in paths[path]}

    def call(self, route: str, body: Json | None = None, want: int = 200, **parts: Any) -> Any:
        method, path = route.split()
        if body is not None:
            parts.update(body=body, media_type="application/json")
        case = self.schema[path][method].Case(**parts)
        token = {"Authorization": "Bearer " + os.environ["SEATKEEPER_TOKEN"]}
        response = case.call(headers=token, verify=self.ca, allow_redirects=False)
        assert response.status_code == want, f"{route}: {response.status_code} {response.text}"
        case.validate_response(response)
        if want == 200:
            self.succeeded.add(route)
        is_json = response.headers["content-type"][0].endswith("json")
        return response.json() if is_json else None


def new_session() -> Json:
    return {"session_id": secrets.token_hex(16), "session_secret": "sesame"}


def use_seats(node: Node) -> None:
    ann = new_session()
    items = [{"feature": "cad"}, {"feature": "mesh"}]
    request = {**ann, "items": items, "user": "ann", "host": "ws1", "nonce": "n" * 16}
    lease = node.call("POST /v1/checkout", request)["leases"][0]
    node.call("POST /v1/renew", {**ann, "held": [{"id": "1", "fencing_token": "1"}]})
    for token in (lease["fencing_token"], "999"):
        node.call("POST /v1/verify", {"lease_id": lease["id"], "fencing_token": token})
    node.call("POST /v1/preview", {"items": items})
    node.call("POST /v1/checkout", {"items": items, "user": "bob", "partial": True})
    node.call("POST /v1/checkin", {**ann, "lease_ids": [lease["id"]]})
    node.call("POST /v1/requeue", {"user": "bob", "dry_run": True})
    node.call("POST /v1/kill", {"user": "bob"})


def wait_and_book(node: Node) -> None:
    waiter = {"feature": "mesh", "user": "eve", "queue_ms": 600_000}
    eve = new_session()
    ticket = node.call("POST /v1/checkout", {**eve, **waiter}, want=202)["ticket"]
    node.call("POST /v1/queue/leave", {**eve, "ticket": ticket})
    node.call("POST /v1/checkout", waiter, want=202)
    node.call(
        "POST /v1/queue/cancel", {"handle": node.call("GET /v1/queue")["places"][0]["handle"]}
    )
    node.call("POST /v1/checkout", waiter, want=202)

    hour = {"for_ms": "3600000"}
    node.call("POST /v1/bookings", {"id": "job-1", "feature": "cad", **hour})
    node.call("POST /v1/bookings/hold", {"id": "job-2", "items": [{"feature": "cad"}], **hour})
    jobs = [{"user": "ann", "ip": "192.0.2.1"}]
    node.call("POST /v1/bookings/free", {"item": {"feature": "cad"}, "jobs": jobs})
    waiting = {"id": "job-3", "items": [{"feature": "mesh"}], "queue_ms": 60_000, **hour}
    node.call("POST /v1/bookings/hold", waiting, want=202)
    node.call("DELETE /v1/bookings/{id}", path_parameters={"id": "job-2"})


def borrow(node: Node) -> None:
    request = {"feature": "cad", "user": "ann", "host": "laptop", "term_ms": "3600000"}
    token = node.call("POST /v1/borrow", {**request, "prove": True})["token"]
    token = node.call("POST /v1/borrow/renew", {"token": token})["token"]
    node.call("POST /v1/borrow/return", {"token": token})
    for now in (True, False):
        lease = node.call("POST /v1/borrow", request)["lease"]
        node.call("POST /v1/borrow/revoke", {"lease_id": lease["id"], "now": now})
    node.call("POST /v1/borrow/keys/rotate", {})


def provoke_errors(node: Node) -> None:
    node.call("POST /v1/checkout", {"feature": "cad"}, 307, headers={"X-Seatkeeper-Forward": "0"})
    node.call("POST /v1/checkout", {}, 400)
    node.call("POST /v1/acl/bootstrap", {}, 403)
    node.call("POST /v1/checkout", {"feature": "paint"}, 404)
    node.call("POST /v1/checkout", {"feature": "mesh", "user": "bob"}, 409)
    node.call("POST /v1/checkout", {"feature": "cad", "user": "x" * 2**20}, 413)
    node.call("POST /v1/checkout", {"feature": "cad", "count": 11}, 422)
    node.call("GET /v1/sys/health", want=429)


def administer(node: Node, license_file: Path) -> None:
    file = base64.b64encode(license_file.read_bytes()).decode()
    installed = node.call("POST /v1/licenses/check", {"file": file})["license"]
    node.call("POST /v1/licenses/remove/check", {"id": installed["id"]})
    node.call("POST /v1/licenses/remove", {"id": installed["id"]})
    node.call("POST /v1/licenses", {"file": file})
    key = node.call("GET /v1/trusted-keys")["keys"][0]
    node.call("POST /v1/trusted-keys", {"key": key["key"]})
    node.call("POST /v1/trusted-keys/remove/check", {"key": key["id"]})
    node.call("POST /v1/trusted-keys/remove", {"key": key["id"]})

    text = "groups: [{name: lab, members: [ann]}]\nreserve: [{feature: cad, group: lab, seats: 2}]"
    policy = node.call("POST /v1/policy/check", {"text": text})["policy"]
    node.call("PUT /v1/policy", {"policy": policy})
    node.call("POST /v1/policy", {"policy": policy})

    token = node.call("POST /v1/tokens", {"role": "viewer"})["token"]
    node.call("POST /v1/tokens/revoke/check", {"id": token["id"]})
    node.call("POST /v1/tokens/revoke", {"id": token["id"]})
    node.call("POST /v1/signout", {})
    price = {"vendor": "acme", "feature": "cad", "price": 1234.5}
    claim = node.call(
        "POST /v1/mirrors/claim", {"name": "old", "process": "p", "stale_after_ms": 180000}
    )["claim"]
    pool = {"key": {"vendor": "other", "feature": "mirrored"}, "facts": {"total": 2}}
    node.call(
        "POST /v1/mirrors/update",
        {"name": "old", "claim": claim, "pools": [pool], "complete": True, "resign": True},
    )
    node.call("GET /v1/mirrors/pools", query={"name": "old"})
    node.call("POST /v1/mirrors/remove", {"name": "old"})
    node.call("POST /v1/prices/check", {"prices": [price]})
    node.call("POST /v1/prices", {"prices": [price]})
    product = {"vendor": "acme", "name": "Design Suite"}
    node.call("POST /v1/products", {"products": [{**product, "features": ["cad"], "seats": 5}]})
    node.call("GET /v1/products")
    node.call("POST /v1/products/remove/check", product)
    node.call("POST /v1/products/remove", product)
    source = {"vendor": "flex", "server": "27000@lic1"}
    now = node.call("POST /v1/debug-logs/state", {"source": source})["now_ms"]
    node.call(
        "POST /v1/debug-logs/append", {"source": source, "from_ms": str(int(now) - 1), "to_ms": now}
    )
    node.call("POST /v1/debug-logs/sync", {})
    imported = node.call("GET /v1/debug-logs")["imports"][0]
    node.call("POST /v1/debug-logs/remove", {"ids": [imported["id"]]})
    node.call("POST /v1/notes", {"key": "k", "text": "hello", "keep_ms": "3600000"})
    node.call("POST /v1/operator/gossip-keys", {})


def read_everything(node: Node) -> None:
    an_hour_ago = (datetime.now(UTC) - timedelta(hours=1)).isoformat()
    node.call("GET /v1/usage/concurrency", query={"from": an_hour_ago})
    node.call("GET /v1/leases", query={"totals": True})
    node.call("GET /v1/denials", query={"totals": True})
    node.call("GET /v1/changes", query={"kind": "token"})
    node.call("GET /v1/policy", query={"with_text": True})
    node.call("GET /v1/sys/health", query={"standbyok": True})
    node.call("GET /debug/pprof/{name}", path_parameters={"name": "profile"}, query={"seconds": 1})
    node.call("POST /v1/diagnosis", {"probe": True})
    while not node.call("POST /v1/plan", {"feature": "mesh", "price": 100})["done"]:
        pass
    for route in sorted(node.routes() - node.succeeded):
        if route.startswith("GET "):
            node.call(route)


def main() -> None:
    node = Node()
    administer(node, Path(sys.argv[1]))
    use_seats(node)
    borrow(node)
    provoke_errors(node)
    wait_and_book(node)
    read_everything(node)
    node.call("POST /v1/operator/confirm-date", {"date": time.strftime("%Y-%m-%d")})
    node.call("POST /v1/operator/transfer-leader", {})
    untested = node.routes() - node.succeeded - UNREACHABLE.keys()
    assert not untested, f"add a valid request for {sorted(untested)}"
    print(f"{len(node.succeeded)} of {len(node.routes())} operations succeeded")


if __name__ == "__main__":
    main()
