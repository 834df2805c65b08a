namespace Seatkeeper;

/// <summary>A call failed. The message is a sentence for people.</summary>
public sealed class SeatkeeperException(string reason, string message) : Exception(message)
{
    /// <summary>A word that never changes, such as <c>no_seats</c> or <c>unreachable</c>.</summary>
    public string Reason { get; } = reason;
}
