using Seatkeeper;

try
{
    await using var seat = await Seat.CheckoutAsync("cad", new() { Reacquire = true });
    for (var step = 0; step < 3 && await seat.WaitValidAsync(); step++) Console.WriteLine("working");
}
catch (SeatkeeperException error)
{
    Console.Error.WriteLine($"no license: {error.Message}");
    Environment.Exit(1);
}
