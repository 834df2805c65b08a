using System.Runtime.InteropServices;

namespace Seatkeeper;

/// <summary>P/Invoke bindings to libseatkeeper. A C bool is mapped to a byte.</summary>
internal static partial class Native
{
    internal const SeatState Pending = (SeatState)3;
    internal const int DetailSize = 1024;

    /// <summary>The longest interval at which an asynchronous wait polls the state of its seat.</summary>
    internal const int LongestPauseMs = 100;

    private const string Library = "libseatkeeper";
    private const int MessageOffset = 64; // offset of message in the C struct seatkeeper_error

    /// <summary>
    /// Returns the calling thread's last error. Do not await between the failed call and this method, because the code
    /// may resume on another thread.
    /// </summary>
    internal static SeatkeeperException LastError()
    {
        var error = seatkeeper_last_error();
        return new(Marshal.PtrToStringUTF8(error)!, Marshal.PtrToStringUTF8(error + MessageOffset)!);
    }

    /// <summary>Loads the library and returns its version. Call this before any other function of the library.</summary>
    internal static string Load()
    {
        try
        {
            return Marshal.PtrToStringUTF8(seatkeeper_version())!;
        }
        catch (Exception error) when (error is DllNotFoundException or BadImageFormatException)
        {
            var message = $"cannot load the native library {Library}: publish it with your program, for this platform. " +
                "If a single-file program extracts it to a noexec directory, set DOTNET_BUNDLE_EXTRACT_BASE_DIR to another one";
            throw new SeatkeeperException("system", message, error);
        }
    }

    internal static T Checked<T>(T result) where T : struct =>
        result.Equals(default(T)) ? throw LastError() : result;

    internal static string CString(string text) =>
        text is null || text.Contains('\0')
            ? throw new SeatkeeperException("invalid", "a name or option is null or contains a NUL character")
            : text;

    internal static long Milliseconds(TimeSpan time) =>
        time == Timeout.InfiniteTimeSpan ? long.MaxValue : (long)Math.Ceiling(time.TotalMilliseconds);

    [LibraryImport(Library)]
    private static partial nint seatkeeper_version();

    [LibraryImport(Library)]
    internal static partial nint seatkeeper_last_error();

    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    internal static partial ulong seatkeeper_open(string?[] options, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_close(ulong session, nint error = 0);

    [LibraryImport(Library)]
    internal static partial void seatkeeper_close_all();

    [LibraryImport(Library)]
    internal static partial void seatkeeper_close_on_signal(int number);

    [LibraryImport("libc")]
    internal static partial int sigaction(int number, nint action, [Out] nint[] previous);

    [LibraryImport(Library)]
    internal static partial void seatkeeper_report_activity(ulong session);

    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    internal static partial ulong seatkeeper_request(ulong session, string feature, int count, long waitMs, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_checkin(ulong seat, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_valid(ulong seat);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_wait_valid(ulong seat, long timeoutMs, nint error = 0);

    [LibraryImport(Library)]
    internal static partial long seatkeeper_remaining_ms(ulong seat);

    [LibraryImport(Library)]
    internal static partial SeatState seatkeeper_wait(ulong seat, SeatState known, long timeoutMs, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_renew(ulong seat, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_borrow(ulong seat, long termMs, nint error = 0);

    [LibraryImport(Library)]
    internal static partial byte seatkeeper_return(ulong seat, nint error = 0);

    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    internal static partial byte seatkeeper_detail(ulong seat, string name, [Out] byte[] buffer, nuint size, nint error = 0);

    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    internal static partial byte seatkeeper_machine_code(string vendor, [Out] byte[] buffer, nuint size, nint error = 0);
}
