using System.Runtime.InteropServices;
using static Seatkeeper.Native;

namespace Seatkeeper;

/// <summary>Several seats with one heartbeat. Thread-safe.</summary>
public sealed class Session : IDisposable, IAsyncDisposable
{
    private readonly ulong _handle;

    /// <summary>Opens a session, without using the network.</summary>
    public Session(SessionOptions? options = null)
    {
        options ??= new();
        ExitHooks.Install(options.KeepSignals);
        _handle = Checked(seatkeeper_open([.. options.Spell().Select(CString), null]));
    }

    /// <summary>The release of the library, which is that of the server it was built with.</summary>
    public static string LibraryVersion => Marshal.PtrToStringUTF8(seatkeeper_version())!;

    /// <summary>Takes seats of "feature" or "feature:least version", and queues for up to <paramref name="wait"/>.</summary>
    public async Task<Seat> CheckoutAsync(
        string feature, int count = 1, TimeSpan wait = default, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var seat = Request(feature, count, wait);
        try
        {
            for (var pause = 1; !seat.IsGrantedWithin(0); pause = Math.Min(2 * pause, LongestPauseMs))
            {
                await Task.Delay(pause, cancellationToken).ConfigureAwait(false);
            }
            return seat;
        }
        catch
        {
            await seat.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <inheritdoc cref="CheckoutAsync"/>
    public Seat Checkout(string feature, int count = 1, TimeSpan wait = default)
    {
        var seat = Request(feature, count, wait);
        try
        {
            seat.IsGrantedWithin(Timeout.Infinite);
            return seat;
        }
        catch
        {
            seat.Dispose();
            throw;
        }
    }

    /// <summary>Gives back all seats, and ends the checkouts that wait.</summary>
    public void Dispose() => seatkeeper_close(_handle);

    /// <inheritdoc cref="Dispose"/>
    public ValueTask DisposeAsync() => new(Task.Run(Dispose));

    private Seat Request(string feature, int count, TimeSpan wait) =>
        new(Checked(seatkeeper_request(_handle, CString(feature), count, Milliseconds(wait))));
}
