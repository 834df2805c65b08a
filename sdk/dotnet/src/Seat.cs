using System.Text;
using static System.Globalization.CultureInfo;
using static Seatkeeper.Native;

namespace Seatkeeper;

/// <summary>A granted seat, kept until it is disposed or the program ends. Thread-safe.</summary>
public sealed class Seat : IDisposable, IAsyncDisposable
{
    private readonly ulong _handle;
    private Session? _ownSession;

    internal Seat(ulong handle) => _handle = handle;

    /// <summary>Whether the program may go on. Reads the clock, not the network.</summary>
    public bool IsValid => seatkeeper_valid(_handle) != 0;

    /// <summary>The state at this moment.</summary>
    public SeatState State => seatkeeper_wait(_handle, SeatState.Lost, 0);

    /// <summary>How long the seat stays valid if nothing more is heard from the cluster.</summary>
    public TimeSpan Remaining => TimeSpan.FromMilliseconds(seatkeeper_remaining_ms(_handle));

    /// <summary>The whole licence check: one seat, in a session that ends with it.</summary>
    public static async Task<Seat> CheckoutAsync(
        string feature, SessionOptions? options = null, CancellationToken cancellationToken = default)
    {
        var session = new Session(options);
        try
        {
            var seat = await session.CheckoutAsync(feature, cancellationToken: cancellationToken).ConfigureAwait(false);
            seat._ownSession = session;
            return seat;
        }
        catch
        {
            await session.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Throws why the seat is not valid.</summary>
    public void EnsureValid() => Checked(IsValid);

    /// <summary>Returns the state once it is not <paramref name="known"/>, or the seat is disposed.</summary>
    public async Task<SeatState> WaitForChangeAsync(SeatState known, CancellationToken cancellationToken = default)
    {
        while (true)
        {
            var now = State;
            if (now != known || (now == SeatState.Lost && LastError().Reason == "closed")) return now;
            await Task.Delay(LongestPauseMs, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Returns what was granted, and by which licence.</summary>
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

    /// <summary>Renews the seat now, or takes a lost one again.</summary>
    public Task RenewAsync() => Task.Run(() => Checked(seatkeeper_renew(_handle)));

    /// <summary>Makes the seat usable without network, in this run and later ones.</summary>
    public Task BorrowAsync(TimeSpan term) => Task.Run(() => Checked(seatkeeper_borrow(_handle, Milliseconds(term))));

    /// <summary>Gives a borrowed seat back before its end, and disposes it.</summary>
    public Task ReturnBorrowedAsync() => Task.Run(() =>
    {
        Checked(seatkeeper_return(_handle));
        Dispose();
    });

    /// <summary>Gives the seat back. If the cluster is away, it comes back by expiry.</summary>
    public void Dispose()
    {
        if (_ownSession is null) seatkeeper_checkin(_handle);
        else _ownSession.Dispose();
    }

    /// <inheritdoc cref="Dispose"/>
    public ValueTask DisposeAsync() => new(Task.Run(Dispose));

    internal bool IsGrantedWithin(long milliseconds) =>
        Checked(seatkeeper_wait(_handle, Pending, milliseconds)) != Pending;

    private string Detail(string name)
    {
        var buffer = new byte[DetailSize];
        Checked(seatkeeper_detail(_handle, name, buffer, DetailSize));
        return Encoding.UTF8.GetString(buffer, 0, Array.IndexOf(buffer, (byte)0));
    }
}
