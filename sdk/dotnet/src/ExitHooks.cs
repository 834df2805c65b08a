using System.Runtime.InteropServices;

namespace Seatkeeper;

/// <summary>
/// Releases all seats in the cases where .NET terminates the process without running C exit handlers.
/// </summary>
internal static class ExitHooks
{
    private const int SigtermNumber = 15;

    private static readonly Lazy<PosixSignalRegistration> CtrlC = new(() =>
        PosixSignalRegistration.Create(PosixSignal.SIGINT, signal =>
        {
            if (!signal.Cancel) Native.seatkeeper_close_all();
        }));

    private static readonly Lazy<bool> Sigterm = new(HookSigtermUnlessHandled);

    static ExitHooks()
    {
        AppDomain.CurrentDomain.ProcessExit += (_, _) => Native.seatkeeper_close_all();
        AppDomain.CurrentDomain.UnhandledException += (_, _) => Native.seatkeeper_close_all();
    }

    internal static void Install(bool keepSignals)
    {
        if (!keepSignals) _ = CtrlC.Value;
    }

    /// <summary>Installs the hook that needs an open session. Since .NET 10, SIGTERM does not raise ProcessExit.</summary>
    internal static void InstallAfterOpen(bool keepSignals)
    {
        if (!keepSignals && Environment.Version.Major >= 10 && !OperatingSystem.IsWindows()) _ = Sigterm.Value;
    }

    // A PosixSignalRegistration cannot release the seats, because .NET 10 calls it before the program's older ones, which
    // may still cancel the signal. The library's own handler runs after all later registrations have declined to cancel.
    private static bool HookSigtermUnlessHandled()
    {
        // Only the first registration for a signal changes the process's handler.
        var before = SigtermHandler();
        using (PosixSignalRegistration.Create(PosixSignal.SIGTERM, _ => { }))
        {
            if (SigtermHandler() == before) return false;
        }

        Native.seatkeeper_close_on_signal(SigtermNumber);
        return true;
    }

    private static nint SigtermHandler()
    {
        var action = new nint[32]; // larger than struct sigaction, whose first field is the handler
        _ = Native.sigaction(SigtermNumber, 0, action);
        return action[0];
    }
}
