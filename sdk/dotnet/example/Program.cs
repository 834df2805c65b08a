using Seatkeeper;

const string VendorKey = "YOUR_PUBLIC_KEY"; // from "seatkeeper license keygen"

try
{
    await using var seat =
        await Seat.CheckoutAsync("cad", new() { VendorKeys = [VendorKey], Reacquire = true });
    for (var step = 0; step < 3 && await seat.WaitValidAsync(); step++) Console.WriteLine("working");
}
catch (SeatkeeperException error)
{
    Console.Error.WriteLine($"no license: {error.Message}");
    Environment.Exit(1);
}
