#!/usr/bin/env python3
# Checks out a seat through the local agent, verifies that it is still valid, and checks it in.
# Set SEATKEEPER_AGENT_SOCKET to the agent's socket. See docs/integrate/agent.md.
import http.client, json, os, socket

class Agent(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(os.environ["SEATKEEPER_AGENT_SOCKET"])

def call(path, body=None):
    agent = Agent("agent")
    agent.request("POST" if body else "GET", path, json.dumps(body) if body else None)
    response = agent.getresponse()
    return response.status, json.load(response)

me = os.getpid()
status, response = call("/v1/checkout", {"feature": "cad", "pid": me, "wait_ms": 60000})
if status != 200:
    raise SystemExit("no seat: " + response["message"])
try:
    print("seat", response["leases"][0]["seats"])    # do the licensed work here
    status, response = call(f"/v1/session?pid={me}")
    if not response.get("valid"):
        raise SystemExit("the seat was lost")
finally:
    call("/v1/checkin", {"pid": me})
