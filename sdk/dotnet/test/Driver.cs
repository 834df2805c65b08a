// Conformance test driver. ../../conformance/doc_test.go describes its commands.
using Seatkeeper;

Console.OutputEncoding = new System.Text.UTF8Encoding(false);
var proxy = args.Length > 1 ? args[1] : null;
var session = new Session(new() { Application = "sdktest", User = "Zoë 李", VendorKeys = [args[0]], Proxy = proxy });
var seats = new Dictionary<string, Seat>();
var hour = TimeSpan.FromHours(1);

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

async Task<string> Run(string command, string feature)
{
    switch (command)
    {
        case "take": seats[feature] = await session.CheckoutAsync(feature); break;
        case "queue": seats[feature] = session.Checkout(feature, wait: hour); break;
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
        default: return "unknown command";
    }
    return "ok";
}

async Task<string> Cancel(string feature)
{
    using var source = new CancellationTokenSource();
    var waiting = session.CheckoutAsync(feature, 1, hour, source.Token);
    Console.ReadLine();
    source.Cancel();
    await Task.WhenAny(waiting);
    return waiting.IsCanceled ? "ok" : "not cancelled";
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
