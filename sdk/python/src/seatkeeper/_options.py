from collections.abc import Iterator, Sequence
from datetime import timedelta
from os import PathLike
from typing import TypedDict

from ._errors import SeatkeeperError
from ._native import milliseconds

_DURATIONS = ("timeout", "check_interval", "attempt_timeout", "retry_interval")


class Options(TypedDict, total=False):
    """The keyword arguments of `checkout` and `Session`.

    All of them are optional. Connection settings that you omit are read from the environment.
    Durations are numbers of seconds or timedelta values.

    Attributes:
        servers: The addresses of the nodes, separated by commas, such as
            "https://a:7800,https://b:7800", or a connection string. Defaults to SEATKEEPER_ADDR,
            or else to the connection that "seatkeeper connect" has saved.
        connection_file: Your program's own file with a connection string. If it exists, it takes
            precedence over the connection that "seatkeeper connect" has saved.
        vendor_keys: Your public keys. If set, a seat is accepted only if its license was signed
            with one of them.
        license_path: A machine license file, or a directory of *.lic files. They work without a
            server, and a checkout tries them first. Requires vendor keys.
        require_bound: Whether to reject licenses that are not bound to their cluster. Requires
            vendor keys.
        refuse_forked: Whether to reject a cluster that was copied or rolled back to an earlier
            state. Requires vendor keys.
        application: A name under which the session is saved, so that the program gets the same
            seats back if it restarts after a crash.
        state_file: The file in which the session is saved for crash recovery. It overrides the
            application name.
        env_prefix: The prefix of your own environment variables. With "ACME", ACME_LICENSE_SERVERS,
            ACME_LICENSE_TOKEN and so on take precedence over the SEATKEEPER_ variables.
        token: The access token. Defaults to SEATKEEPER_TOKEN.
        tenant: The tenant whose licenses are used. Defaults to SEATKEEPER_TENANT.
        ca_cert: The PEM file of the CA that signed the servers' certificates. Defaults to
            SEATKEEPER_CACERT.
        client_cert: The PEM file of the client certificate, for mutual TLS. Defaults to
            SEATKEEPER_CLIENT_CERT.
        client_key: The PEM file of the client certificate's private key. Defaults to
            SEATKEEPER_CLIENT_KEY.
        proxy: The URL of an HTTP proxy to connect through, or "none" to disable the fallback to
            HTTPS_PROXY. Defaults to SEATKEEPER_PROXY.
        forward: Whether followers forward requests to the leader instead of redirecting the client.
            This is rarely needed, because the SDK falls back to forwarding by itself.
        user: The user name to check out seats for. Defaults to the user that the access token is
            scoped to, or else to the login name.
        host: The host name to check out seats for. Defaults to the name of this machine.
        project: The project that usage is attributed to.
        instance_id: A stable identifier of the workload, such as a pod or virtual machine.
        booking: The name of the booking whose seats are used. Defaults to SEATKEEPER_BOOKING.
        borrow_folder: The directory in which borrowed seats are stored. Defaults to
            SEATKEEPER_BORROW_FOLDER, or else to a directory in the user's configuration directory.
        timeout: How long a call tries to reach the cluster, in seconds or as a timedelta. Defaults
            to 30 seconds.
        keep_signals: Whether to leave signal handling unchanged. By default, the library releases
            all seats before SIGTERM or SIGHUP terminates the process.
        variant: The variant that the license must have, such as an edition. By default, any variant
            is accepted.
        display: The display name, for licenses that share seats by display.
        vendor_defined: Any text, such as a job ID, for licenses that share seats by "vendor".
        booking_optional: Whether to use unbooked seats if the booking does not exist.
        mark_file: The file in which each cluster's log position is recorded, in order to detect a
            copied or rolled-back cluster. Requires vendor keys.
        check_interval: The longest time between two heartbeats, if it is shorter than the server's
            interval. The minimum is 10 seconds.
        attempt_timeout: How long a call waits for one node. Defaults to 2 seconds.
        retry_count: How many times a call tries all nodes. The minimum is 3. By default, a call
            retries until its timeout.
        retry_interval: The longest delay between two rounds of retries. Defaults to 5 seconds, and
            the minimum is 1 second.
        reacquire: Whether to check out a lost seat again in the background, for example after the
            machine has slept, and to wait in the queue if no seat is free. The seat is not valid
            until then. A seat that an operator revoked stays lost.
    """

    servers: str
    connection_file: str | PathLike[str]
    vendor_keys: Sequence[str]
    license_path: str | PathLike[str]
    require_bound: bool
    refuse_forked: bool
    application: str
    state_file: str | PathLike[str]
    env_prefix: str
    token: str
    tenant: str
    ca_cert: str | PathLike[str]
    client_cert: str | PathLike[str]
    client_key: str | PathLike[str]
    proxy: str
    forward: bool
    user: str
    host: str
    project: str
    instance_id: str
    booking: str
    borrow_folder: str | PathLike[str]
    timeout: float | timedelta
    keep_signals: bool
    variant: str
    display: str
    vendor_defined: str
    booking_optional: bool
    mark_file: str | PathLike[str]
    check_interval: float | timedelta
    attempt_timeout: float | timedelta
    retry_count: int
    retry_interval: float | timedelta
    reacquire: bool


def spell(options: Options) -> Iterator[str]:
    """Convert the options to the "name=value" strings that seatkeeper_open accepts."""
    for name, value in options.items():
        if name == "vendor_keys":
            keys = options["vendor_keys"]
            # Reject a missing key, which would otherwise silently disable license verification.
            if not keys or isinstance(keys, str):
                raise SeatkeeperError("invalid", "vendor_keys must be a list of one or more keys")
            yield from (f"vendor_key={key}" for key in keys)
        elif value is None:
            continue
        elif name in _DURATIONS and isinstance(value, int | float | timedelta):
            yield f"{name}_ms={milliseconds(value)}"
        elif isinstance(value, PathLike):
            yield f"{name}={value.__fspath__()}"
        elif isinstance(value, str | int):
            yield f"{name}={value}"
        else:
            raise TypeError(f"option {name} cannot be a {type(value).__name__}")
