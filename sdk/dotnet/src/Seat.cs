using System.Text;
using static System.Globalization.CultureInfo;
using static Seatkeeper.Native;

namespace Seatkeeper;

/// <summary>
/// A checked-out seat. It is renewed in the background until you dispose it or the program exits. This class is
/// thread-safe.
/// </summary>
public sealed class Seat : IDisposable, IAsyncDisposable
{
    private readonly ulong _handle;
    private readonly object _handlersLock = new();
    private readonly Session _session;
    private bool _ownsSession;
    private EventHandler<SeatChangedEventArgs>? _handlers;
    private bool _watching;

    internal Seat(ulong handle, Session session)
    {
        _handle = handle;
        _session = session;
    }

    /// <summary>
    /// Occurs after each change of the seat until the seat is disposed. It can report the same state twice in a row: when
    /// the seat has a new fencing token, and when the library starts or stops trying to get a lost seat again. Handlers run
    /// in the synchronization context in which the first one was added, such as that of a UI thread.
    /// </summary>
    public event EventHandler<SeatChangedEventArgs>? Changed
    {
        add
        {
            lock (_handlersLock)
            {
                _handlers += value;
                if (_watching) return;
                _watching = true;
            }
            Watch();
        }
        remove
        {
            lock (_handlersLock) _handlers -= value;
        }
    }

    /// <summary>
    /// Gets whether the program may use the seat now. The check reads the local clock and does not use the network.
    /// </summary>
    public bool IsValid => seatkeeper_valid(_handle) != 0;

    /// <summary>Gets whether the seat is lost and the library is trying to get it again.</summary>
    public bool IsReacquiring => Settled() is null;

    /// <summary>Gets the current state of the seat.</summary>
    public SeatState State => seatkeeper_wait(_handle, SeatState.Lost, 0);

    /// <summary>Gets how long the seat stays valid without further contact with the cluster.</summary>
    public TimeSpan Remaining => TimeSpan.FromMilliseconds(seatkeeper_remaining_ms(_handle));

    /// <summary>
    /// Checks out one seat in a new session, which is closed when the seat is disposed. To hold several seats or to
    /// wait for a free one, use a <see cref="Session"/>.
    /// </summary>
    /// <param name="feature">
    /// A feature name such as "cad", optionally with a minimum version, as in "cad:2026.1".
    /// </param>
    /// <param name="options">The options for the session, or null to use the environment and the defaults.</param>
    /// <param name="cancellationToken">Cancels the checkout.</param>
    /// <returns>The seat, which the caller must dispose.</returns>
    /// <exception cref="SeatkeeperException">
    /// The checkout failed. The reason is <c>no_seats</c> if all seats are in use.
    /// </exception>
    public static async Task<Seat> CheckoutAsync(
        string feature, SessionOptions? options = null, CancellationToken cancellationToken = default)
    {
        var session = new Session(options);
        try
        {
            var seat = await session.CheckoutAsync(feature, cancellationToken: cancellationToken).ConfigureAwait(false);
            seat._ownsSession = true;
            return seat;
        }
        catch
        {
            await session.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Calls <see cref="Session.ReportActivity"/> for the seat's session.</summary>
    public void ReportActivity() => _session.ReportActivity();

    /// <summary>Checks that the seat is valid.</summary>
    /// <exception cref="SeatkeeperException">The seat is not valid. The exception explains why.</exception>
    public void EnsureValid() => Checked(IsValid);

    /// <summary>
    /// Returns whether the seat is valid, but first waits while it <see cref="IsReacquiring"/>. If the result is false,
    /// <see cref="EnsureValid"/> explains why.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task<bool> WaitValidAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            if (Settled() is { } valid) return valid;
            await Task.Delay(LongestPauseMs, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Waits until the state differs from <paramref name="known"/> or the seat is disposed.</summary>
    /// <param name="known">The state that the caller last saw.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The current state.</returns>
    public async Task<SeatState> WaitForChangeAsync(SeatState known, CancellationToken cancellationToken = default)
    {
        while (true)
        {
            var now = State;
            if (now != known || (now == SeatState.Lost && LastError().Reason == "closed")) return now;
            await Task.Delay(LongestPauseMs, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Gets whether the seat comes from a machine license.</summary>
    /// <exception cref="SeatkeeperException">The seat has been disposed.</exception>
    public bool IsFromMachineLicense => bool.Parse(Detail("machine_license"));

    /// <summary>Returns the current properties of the seat and its license.</summary>
    /// <exception cref="SeatkeeperException">The seat has been disposed.</exception>
    public SeatDetails GetDetails() => new(
        Detail("feature"),
        Detail("version"),
        int.Parse(Detail("count"), InvariantCulture),
        ulong.Parse(Detail("lease_id"), InvariantCulture),
        ulong.Parse(Detail("fencing_token"), InvariantCulture),
        bool.Parse(Detail("borrowed")),
        Detail("license_id"),
        Detail("customer"),
        Detail("vendor"),
        Detail("variant"),
        Detail("expires") is { Length: > 0 } end ? DateTimeOffset.Parse(end, InvariantCulture) : null);

    /// <summary>Returns a value that the vendor signed into the license, such as a limit on cores.</summary>
    /// <param name="key">The name of the attribute. Its case is ignored.</param>
    /// <returns>The value, or null if the attribute is missing or empty.</returns>
    /// <exception cref="SeatkeeperException">The seat has been disposed.</exception>
    public string? GetAttribute(string key) => Detail($"attribute.{CString(key)}") is { Length: > 0 } value ? value : null;

    /// <summary>
    /// Renews the seat immediately, or checks it out again if it was lost. Valid seats are renewed automatically, and
    /// <see cref="SessionOptions.Reacquire"/> recovers lost ones, so few programs need this method.
    /// </summary>
    /// <exception cref="SeatkeeperException">The renewal failed, or an operator revoked the seat.</exception>
    public Task RenewAsync() => RenewAsync(CancellationToken.None);

    /// <inheritdoc cref="RenewAsync()"/>
    /// <param name="cancellationToken">Cancels the wait. A request that was already sent may still take effect.</param>
    public Task RenewAsync(CancellationToken cancellationToken) =>
        RunAsync(() => Checked(seatkeeper_renew(_handle)), cancellationToken);

    /// <summary>Borrows the seat, so that this and later runs of the program can use it offline.</summary>
    /// <param name="term">How long to borrow the seat for.</param>
    /// <exception cref="SeatkeeperException">Borrowing was denied, or the cluster is unreachable.</exception>
    public Task BorrowAsync(TimeSpan term) => BorrowAsync(term, CancellationToken.None);

    /// <inheritdoc cref="BorrowAsync(TimeSpan)"/>
    /// <param name="term">How long to borrow the seat for.</param>
    /// <param name="cancellationToken">Cancels the wait. A request that was already sent may still take effect.</param>
    public Task BorrowAsync(TimeSpan term, CancellationToken cancellationToken) =>
        RunAsync(() => Checked(seatkeeper_borrow(_handle, Milliseconds(term))), cancellationToken);

    /// <summary>Returns a borrowed seat to the cluster early, and disposes it.</summary>
    /// <exception cref="SeatkeeperException">The seat is not borrowed, or the cluster is unreachable.</exception>
    public Task ReturnBorrowedAsync() => ReturnBorrowedAsync(CancellationToken.None);

    /// <inheritdoc cref="ReturnBorrowedAsync()"/>
    /// <param name="cancellationToken">Cancels the wait. A request that was already sent may still take effect.</param>
    public Task ReturnBorrowedAsync(CancellationToken cancellationToken) => RunAsync(() =>
    {
        Checked(seatkeeper_return(_handle));
        Dispose();
    }, cancellationToken);

    /// <summary>
    /// Releases the seat. If the cluster is unreachable, the seat becomes free when its lease expires. A borrowed seat
    /// stays borrowed.
    /// </summary>
    public void Dispose()
    {
        if (_ownsSession) _session.Dispose();
        else seatkeeper_checkin(_handle);
    }

    /// <inheritdoc cref="Dispose"/>
    public ValueTask DisposeAsync() => new(Task.Run(Dispose));

    internal bool IsGrantedWithin(long milliseconds) =>
        Checked(seatkeeper_wait(_handle, Pending, milliseconds)) != Pending;

    private static Task RunAsync(Action call, CancellationToken cancellationToken) =>
        Task.Run(call, cancellationToken).WaitAsync(cancellationToken);

    /// <summary>Returns whether the seat is valid, or null if the library is still trying to get it.</summary>
    private bool? Settled()
    {
        if (seatkeeper_wait_valid(_handle, 0) != 0) return true;
        return LastError().Reason == "reacquiring" ? null : false;
    }

    // The method is async void, so that a handler's exception is raised like that of any other event.
    private async void Watch()
    {
        var seen = Revision();
        while (seen is not null)
        {
            await Task.Delay(LongestPauseMs).ConfigureAwait(true);
            var revision = Revision();
            if (revision is not null && revision != seen) _handlers?.Invoke(this, new(State));
            seen = revision;
        }
    }

    /// <summary>Returns a text that differs after each change of the seat, or null once it is disposed.</summary>
    private string? Revision()
    {
        try
        {
            return Detail("revision");
        }
        catch (SeatkeeperException)
        {
            return null;
        }
    }

    private string Detail(string name)
    {
        var buffer = new byte[DetailSize];
        Checked(seatkeeper_detail(_handle, name, buffer, DetailSize));
        return Encoding.UTF8.GetString(buffer, 0, Array.IndexOf(buffer, (byte)0));
    }
}
