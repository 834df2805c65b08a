using Seatkeeper;

try
{
    await using var seat = await Seat.CheckoutAsync("cad");
    for (var step = 0; step < 3 && seat.IsValid; step++) Console.WriteLine("working");
}
catch (SeatkeeperException error)
{
    Console.Error.WriteLine($"no license: {error.Message}");
    Environment.Exit(1);
}
