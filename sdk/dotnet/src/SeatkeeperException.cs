namespace Seatkeeper;

/// <summary>
/// The exception that a failed call throws. The message is a description for users, and can change between releases.
/// Use <see cref="Reason"/> to handle an error in code.
/// </summary>
public sealed class SeatkeeperException(string reason, string message) : Exception(message)
{
    /// <summary>Gets a stable error code, such as <c>no_seats</c> or <c>unreachable</c>.</summary>
    public string Reason { get; } = reason;
}
