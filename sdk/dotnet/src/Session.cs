using System.Text;
using static Seatkeeper.Native;

namespace Seatkeeper;

/// <summary>
/// A session holds any number of seats and renews them with one heartbeat. This class is thread-safe.
/// </summary>
public sealed class Session : IDisposable, IAsyncDisposable
{
    private readonly ulong _handle;

    /// <summary>Opens a session. It does not use the network until the first checkout.</summary>
    /// <param name="options">The options for the session, or null to use the environment and the defaults.</param>
    /// <exception cref="SeatkeeperException">An option is invalid, or the native library cannot be loaded.</exception>
    public Session(SessionOptions? options = null)
    {
        options ??= new();
        Load();
        ExitHooks.Install(options.KeepSignals);
        _handle = Checked(seatkeeper_open([.. options.Spell().Select(CString), null]));
        ExitHooks.InstallAfterOpen(options.KeepSignals);
    }

    /// <summary>Gets the library's version, which matches the server release that it was built with.</summary>
    public static string LibraryVersion => Load();

    /// <summary>Returns this machine's code, for which you sign a machine license.</summary>
    /// <param name="vendor">The vendor name in your public key. Each vendor gets a different code.</param>
    /// <exception cref="SeatkeeperException">The operating system has no machine ID, as in many containers.</exception>
    public static string GetMachineCode(string vendor)
    {
        Load();
        var buffer = new byte[DetailSize];
        Checked(seatkeeper_machine_code(CString(vendor), buffer, DetailSize));
        return Encoding.UTF8.GetString(buffer, 0, Array.IndexOf(buffer, (byte)0));
    }

    /// <summary>
    /// Checks out seats of a feature. A matching machine license or borrowed seat is used first.
    /// </summary>
    /// <param name="feature">
    /// A feature name such as "cad", optionally with a minimum version, as in "cad:2026.1".
    /// </param>
    /// <param name="count">The number of seats.</param>
    /// <param name="wait">How long to wait in the queue if no seat is free.</param>
    /// <param name="cancellationToken">Cancels the checkout and removes it from the queue.</param>
    /// <returns>The seat, which the caller must dispose.</returns>
    /// <exception cref="SeatkeeperException">
    /// The checkout failed. The reason is <c>no_seats</c> if all seats are in use.
    /// </exception>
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

    /// <summary>Checks out seats like <see cref="CheckoutAsync"/>, but blocks the calling thread.</summary>
    /// <param name="feature">
    /// A feature name such as "cad", optionally with a minimum version, as in "cad:2026.1".
    /// </param>
    /// <param name="count">The number of seats.</param>
    /// <param name="wait">How long to wait in the queue if no seat is free.</param>
    /// <returns>The seat, which the caller must dispose.</returns>
    /// <exception cref="SeatkeeperException">
    /// The checkout failed. The reason is <c>no_seats</c> if all seats are in use.
    /// </exception>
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

    /// <inheritdoc cref="Checkout(string, int, TimeSpan)"/>
    /// <param name="feature">
    /// A feature name such as "cad", optionally with a minimum version, as in "cad:2026.1".
    /// </param>
    /// <param name="count">The number of seats.</param>
    /// <param name="wait">How long to wait in the queue if no seat is free.</param>
    /// <param name="cancellationToken">Cancels the checkout and removes it from the queue.</param>
    public Seat Checkout(string feature, int count, TimeSpan wait, CancellationToken cancellationToken) =>
        CheckoutAsync(feature, count, wait, cancellationToken).GetAwaiter().GetResult();

    /// <summary>
    /// Reports that the user is active. You can call this method for every input event. After the first report, a policy's
    /// idle timeout can reclaim the session's seats when the reports stop. With <see cref="SessionOptions.Reacquire"/>,
    /// the next report gets them back.
    /// </summary>
    public void ReportActivity() => seatkeeper_report_activity(_handle);

    /// <summary>Releases all seats of the session, and cancels its pending checkouts.</summary>
    public void Dispose() => seatkeeper_close(_handle);

    /// <inheritdoc cref="Dispose"/>
    public ValueTask DisposeAsync() => new(Task.Run(Dispose));

    private Seat Request(string feature, int count, TimeSpan wait) =>
        new(Checked(seatkeeper_request(_handle, CString(feature), count, Milliseconds(wait))), this);
}
