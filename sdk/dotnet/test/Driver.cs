// Conformance test driver. ../../conformance/doc_test.go describes its commands.
using System.Runtime.InteropServices;
using Seatkeeper;

Console.OutputEncoding = new System.Text.UTF8Encoding(false);
if (args is ["load"])
{
    ReportLoadError(() => new Session());
    ReportLoadError(() => Session.LibraryVersion);
    ReportLoadError(() => Session.GetMachineCode("acme"));
    return;
}
var sigterm = Environment.GetEnvironmentVariable("CANCEL_SIGTERM") is null ? null : HandleSigterm(cancel: true);
var session = new Session(new()
{
    Application = "sdktest",
    User = "Zoë 李",
    VendorKeys = [args[0]],
    Proxy = args[1],
    Variant = args[2],
    VendorDefined = args[3],
    Display = args[4],
});
var seats = new Dictionary<string, Seat>();
var hour = TimeSpan.FromHours(1);
var heard = SeatState.Active;

while (Console.ReadLine()?.Split(' ') is [var command, var feature])
{
    try
    {
        Console.WriteLine(await Run(command, feature));
    }
    catch (SeatkeeperException error)
    {
        Console.WriteLine($"{error.Reason}: {error.Message}");
    }
}
GC.KeepAlive(sigterm);

async Task<string> Run(string command, string feature)
{
    switch (command)
    {
        case "take": seats[feature] = await session.CheckoutAsync(feature); break;
        case "queue": seats[feature] = session.Checkout(feature, wait: hour); break;
        case "keep":
            seats[feature] = await Seat.CheckoutAsync(feature, Keeping());
            seats[feature].Changed += (_, change) => heard = change.State;
            break;
        case "licensed":
            seats[feature] = await Seat.CheckoutAsync(feature, new() { VendorKeys = [args[0]], LicensePath = "licénses 李" });
            break;
        case "code": return Session.GetMachineCode(feature);
        case "machine": return seats[feature].IsFromMachineLicense ? "true" : "false";
        case "heard": return heard == SeatState.Lost ? "lost" : "valid";
        case "await": return await seats[feature].WaitValidAsync() ? "true" : "false";
        case "active":
            seats[feature].ReportActivity();
            return await Run("await", feature);
        case "reacquiring": return seats[feature].IsReacquiring ? "true" : "false";
        case "interrupt":
            return await IsCanceled(seats[feature].WaitValidAsync) && await IsCanceled(seats[feature].RenewAsync) ? "ok" : "not canceled";
        case "renew": await seats[feature].RenewAsync(); break;
        case "borrow": await seats[feature].BorrowAsync(hour); break;
        case "return": await seats[feature].ReturnBorrowedAsync(); break;
        case "checkin": await seats[feature].DisposeAsync(); break;
        case "valid": return seats[feature].IsValid ? "true" : "false";
        case "remaining": return $"{(long)seats[feature].Remaining.TotalMilliseconds}";
        case "cancel": return await Cancel(feature);
        case "strain": Parallel.For(0, 200, _ => Strain(seats[feature], null)); break;
        case "lose":
            for (var state = seats[feature].State; state != SeatState.Lost;) state = await seats[feature].WaitForChangeAsync(state);
            break;
        case "show":
            seats[feature].EnsureValid();
            var d = seats[feature].GetDetails();
            return $"{d.LeaseId} {d.FencingToken} {(d.Borrowed ? "true" : "false")} {d.Customer} {d.Expires?.Year}";
        case "terms":
            var t = seats[feature].GetDetails();
            return $"{t.Vendor}/{t.Variant}/{t.Expires?.Year}/{seats[feature].GetAttribute("Cores") ?? "none"}";
        case "tuned": new Session(Tuned()).Checkout(feature); break;
        case "runtime": return $"{Environment.Version.Major}";
        case "sigterm": sigterm = HandleSigterm(cancel: feature == "cancel"); break;
        default: return "unknown command";
    }
    return "ok";
}

SessionOptions Keeping() => new()
{
    VendorKeys = [args[0]],
    Reacquire = true,
    Timeout = hour,
    ConnectionFile = "connection.txt",
};

SessionOptions Tuned() => new()
{
    VendorKeys = [args[0]],
    BookingOptional = true,
    MarkFile = "marks",
    CheckInterval = hour,
    AttemptTimeout = TimeSpan.FromSeconds(1.5),
    RetryCount = 5,
    RetryInterval = TimeSpan.FromSeconds(2),
};

async Task<string> Cancel(string feature)
{
    using var source = new CancellationTokenSource();
    var waiting = session.CheckoutAsync(feature, 1, hour, source.Token);
    Console.ReadLine();
    source.Cancel();
    await Task.WhenAny(waiting);
    return waiting.IsCanceled ? "ok" : "not cancelled";
}

static async Task<bool> IsCanceled(Func<CancellationToken, Task> call)
{
    using var source = new CancellationTokenSource(200);
    return (await Task.WhenAny(call(source.Token))).IsCanceled;
}

static PosixSignalRegistration HandleSigterm(bool cancel) => PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
{
    signal.Cancel = cancel;
    if (cancel) Console.WriteLine("canceled");
});

static void ReportLoadError(Func<object> call)
{
    try
    {
        call();
    }
    catch (SeatkeeperException error)
    {
        Console.WriteLine($"{error.Reason} {error.InnerException?.GetType().Name}: {error.Message}");
    }
}

// The runtime uses signals to detect null references and to pause threads for garbage collection.
static void Strain(Seat seat, string? nothing)
{
    seat.EnsureValid();
    try
    {
        Console.WriteLine(nothing!.Length);
    }
    catch (NullReferenceException)
    {
        GC.Collect();
    }
}
