namespace Seatkeeper;

/// <summary>Settings of a session. What is left out comes from the environment.</summary>
public sealed class SessionOptions
{
    /// <summary>If there are any, only seats of licences that one of them signed are accepted.</summary>
    public IReadOnlyList<string> VendorKeys { get; init; } = [];

    /// <summary>How long a call tries to reach the cluster.</summary>
    public TimeSpan? Timeout { get; init; }

    /// <summary>The nodes, with commas between.</summary>
    public string? Servers { get; init; }

    /// <summary>Whether licences that are not bound to their cluster are refused.</summary>
    public bool RequireBound { get; init; }

    /// <summary>Whether a cluster that was copied or set back is refused.</summary>
    public bool RefuseForked { get; init; }

    /// <summary>A name under which the next run finds the seats of one that crashed.</summary>
    public string? Application { get; init; }

    /// <summary>A file in which the next run finds the seats of one that crashed.</summary>
    public string? StateFile { get; init; }

    /// <summary>The vendor's own variables: ACME reads ACME_LICENSE_SERVERS and so on first.</summary>
    public string? EnvPrefix { get; init; }

    /// <summary>The access token.</summary>
    public string? Token { get; init; }

    /// <summary>The tenant whose licences are used.</summary>
    public string? Tenant { get; init; }

    /// <summary>The PEM file of the authority that signed the servers' certificates.</summary>
    public string? CaCert { get; init; }

    /// <summary>The PEM file of this client's certificate.</summary>
    public string? ClientCert { get; init; }

    /// <summary>The PEM file of this client's key.</summary>
    public string? ClientKey { get; init; }

    /// <summary>Whether the servers are behind a load balancer.</summary>
    public bool Forward { get; init; }

    /// <summary>The holder's name, in place of this process's user.</summary>
    public string? User { get; init; }

    /// <summary>The holder's host, in place of this machine's name.</summary>
    public string? Host { get; init; }

    /// <summary>The project that the use is counted for.</summary>
    public string? Project { get; init; }

    /// <summary>A stable identity of the workload.</summary>
    public string? InstanceId { get; init; }

    /// <summary>The booking whose seats are used.</summary>
    public string? Booking { get; init; }

    /// <summary>Where borrowed seats are kept.</summary>
    public string? BorrowFolder { get; init; }

    /// <summary>Whether signals are left alone, as a program that survives Ctrl-C needs.</summary>
    public bool KeepSignals { get; init; }

    internal string[] Spell() =>
    [
        .. VendorKeys.Select(key => $"vendor_key={key}"),
        .. Timeout is { } time ? [$"timeout_ms={Native.Milliseconds(time)}"] : Array.Empty<string>(),
        $"servers={Servers}",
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
        $"forward={Forward}",
        $"user={User}",
        $"host={Host}",
        $"project={Project}",
        $"instance_id={InstanceId}",
        $"booking={Booking}",
        $"borrow_folder={BorrowFolder}",
        $"keep_signals={KeepSignals}",
    ];
}
