using System.Runtime.InteropServices;

namespace Seatkeeper;

/// <summary>
/// Releases all seats in the cases where .NET terminates the process without running C exit handlers.
/// </summary>
internal static class ExitHooks
{
    private static readonly Lazy<PosixSignalRegistration> CtrlC = new(() =>
        PosixSignalRegistration.Create(PosixSignal.SIGINT, signal =>
        {
            if (!signal.Cancel) Native.seatkeeper_close_all();
        }));

    static ExitHooks()
    {
        AppDomain.CurrentDomain.ProcessExit += (_, _) => Native.seatkeeper_close_all();
        AppDomain.CurrentDomain.UnhandledException += (_, _) => Native.seatkeeper_close_all();
    }

    internal static void Install(bool keepSignals)
    {
        if (!keepSignals) _ = CtrlC.Value;
    }
}
