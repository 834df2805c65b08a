namespace Seatkeeper;

/// <summary>
/// Options for opening a <see cref="Session"/>. Connection settings that you omit are read from the environment.
/// </summary>
public sealed class SessionOptions
{
    /// <summary>Your public keys. If set, a seat is accepted only if its license was signed with one of them.</summary>
    public IReadOnlyList<string> VendorKeys { get; init; } = [];

    /// <summary>
    /// A machine license file, or a directory of *.lic files. They work without a server, and a checkout tries them
    /// first. Requires vendor keys.
    /// </summary>
    public string? LicensePath { get; init; }

    /// <summary>How long a call tries to reach the cluster. Defaults to 30 seconds.</summary>
    public TimeSpan? Timeout { get; init; }

    /// <summary>
    /// The addresses of the nodes, separated by commas, such as "https://a:7800,https://b:7800", or a connection
    /// string. Defaults to SEATKEEPER_ADDR, or else to the connection that "seatkeeper connect" has saved.
    /// </summary>
    public string? Servers { get; init; }

    /// <summary>
    /// Your program's own file with a connection string. If it exists, it takes precedence over the connection that
    /// "seatkeeper connect" has saved.
    /// </summary>
    public string? ConnectionFile { get; init; }

    /// <summary>Whether to reject licenses that are not bound to their cluster. Requires vendor keys.</summary>
    public bool RequireBound { get; init; }

    /// <summary>
    /// Whether to reject a cluster that was copied or rolled back to an earlier state. Requires vendor keys.
    /// </summary>
    public bool RefuseForked { get; init; }

    /// <summary>
    /// A name under which the session is saved, so that the program gets the same seats back if it restarts after a
    /// crash.
    /// </summary>
    public string? Application { get; init; }

    /// <summary>The file in which the session is saved for crash recovery. It overrides the application name.</summary>
    public string? StateFile { get; init; }

    /// <summary>
    /// The prefix of your own environment variables. With "ACME", ACME_LICENSE_SERVERS, ACME_LICENSE_TOKEN and so on
    /// take precedence over the SEATKEEPER_ variables.
    /// </summary>
    public string? EnvPrefix { get; init; }

    /// <summary>The access token. Defaults to SEATKEEPER_TOKEN.</summary>
    public string? Token { get; init; }

    /// <summary>The tenant whose licenses are used. Defaults to SEATKEEPER_TENANT.</summary>
    public string? Tenant { get; init; }

    /// <summary>The PEM file of the CA that signed the servers' certificates. Defaults to SEATKEEPER_CACERT.</summary>
    public string? CaCert { get; init; }

    /// <summary>The PEM file of the client certificate, for mutual TLS. Defaults to SEATKEEPER_CLIENT_CERT.</summary>
    public string? ClientCert { get; init; }

    /// <summary>The PEM file of the client certificate's private key. Defaults to SEATKEEPER_CLIENT_KEY.</summary>
    public string? ClientKey { get; init; }

    /// <summary>
    /// The URL of an HTTP proxy to connect through, or "none" to disable the fallback to HTTPS_PROXY. Defaults to
    /// SEATKEEPER_PROXY.
    /// </summary>
    public string? Proxy { get; init; }

    /// <summary>
    /// Whether followers forward requests to the leader instead of redirecting the client. This is rarely needed,
    /// because the SDK falls back to forwarding by itself.
    /// </summary>
    public bool Forward { get; init; }

    /// <summary>
    /// The user name to check out seats for. Defaults to the user that the access token is scoped to, or else to the login
    /// name.
    /// </summary>
    public string? User { get; init; }

    /// <summary>The host name to check out seats for. Defaults to the name of this machine.</summary>
    public string? Host { get; init; }

    /// <summary>The project that usage is attributed to.</summary>
    public string? Project { get; init; }

    /// <summary>A stable identifier of the workload, such as a pod or virtual machine.</summary>
    public string? InstanceId { get; init; }

    /// <summary>The name of the booking whose seats are used. Defaults to SEATKEEPER_BOOKING.</summary>
    public string? Booking { get; init; }

    /// <summary>
    /// The directory in which borrowed seats are stored. Defaults to SEATKEEPER_BORROW_FOLDER, or else to a directory
    /// in the user's configuration directory.
    /// </summary>
    public string? BorrowFolder { get; init; }

    /// <summary>
    /// Whether to leave signal handling unchanged. By default, Ctrl-C and SIGTERM release all seats, so enable this option
    /// if your program cancels Ctrl-C and keeps running, or handles SIGTERM in native code.
    /// </summary>
    public bool KeepSignals { get; init; }

    /// <summary>
    /// The variant that the license must have, such as an edition. By default, any variant is accepted.
    /// </summary>
    public string? Variant { get; init; }

    /// <summary>The display name, for licenses that share seats by display.</summary>
    public string? Display { get; init; }

    /// <summary>Any text, such as a job ID, for licenses that share seats by "vendor".</summary>
    public string? VendorDefined { get; init; }

    /// <summary>Whether to use unbooked seats if the booking does not exist.</summary>
    public bool BookingOptional { get; init; }

    /// <summary>
    /// The file in which each cluster's log position is recorded, in order to detect a copied or rolled-back cluster.
    /// Requires vendor keys.
    /// </summary>
    public string? MarkFile { get; init; }

    /// <summary>
    /// The longest time between two heartbeats, if it is shorter than the server's interval. The minimum is 10 seconds.
    /// </summary>
    public TimeSpan? CheckInterval { get; init; }

    /// <summary>How long a call waits for one node. Defaults to 2 seconds.</summary>
    public TimeSpan? AttemptTimeout { get; init; }

    /// <summary>
    /// How many times a call tries all nodes. The minimum is 3. By default, a call retries until its timeout.
    /// </summary>
    public int? RetryCount { get; init; }

    /// <summary>
    /// The longest delay between two rounds of retries. Defaults to 5 seconds, and the minimum is 1 second.
    /// </summary>
    public TimeSpan? RetryInterval { get; init; }

    /// <summary>
    /// Whether to check out a lost seat again in the background, for example after the machine has slept, and to wait in
    /// the queue if no seat is free. The seat is not valid until then. A seat that an operator revoked stays lost.
    /// </summary>
    public bool Reacquire { get; init; }

    internal string[] Spell() =>
    [
        .. VendorKeys.Select(key => $"vendor_key={key}"),
        .. Optional("timeout_ms", Timeout),
        $"servers={Servers}",
        $"connection_file={ConnectionFile}",
        $"license_path={LicensePath}",
        $"require_bound={RequireBound}",
        $"refuse_forked={RefuseForked}",
        $"application={Application}",
        $"state_file={StateFile}",
        $"env_prefix={EnvPrefix}",
        $"token={Token}",
        $"tenant={Tenant}",
        $"ca_cert={CaCert}",
        $"client_cert={ClientCert}",
        $"client_key={ClientKey}",
        $"proxy={Proxy}",
        $"forward={Forward}",
        $"user={User}",
        $"host={Host}",
        $"project={Project}",
        $"instance_id={InstanceId}",
        $"booking={Booking}",
        $"borrow_folder={BorrowFolder}",
        $"keep_signals={KeepSignals}",
        $"variant={Variant}",
        $"display={Display}",
        $"vendor_defined={VendorDefined}",
        $"booking_optional={BookingOptional}",
        $"mark_file={MarkFile}",
        .. Optional("check_interval_ms", CheckInterval),
        .. Optional("attempt_timeout_ms", AttemptTimeout),
        .. Optional("retry_count", RetryCount),
        .. Optional("retry_interval_ms", RetryInterval),
        $"reacquire={Reacquire}",
    ];

    private static string[] Optional(string name, long? value) =>
        value is { } number ? [FormattableString.Invariant($"{name}={number}")] : [];

    private static string[] Optional(string name, TimeSpan? value) =>
        value is { } time ? Optional(name, Native.Milliseconds(time)) : [];
}
