namespace Seatkeeper;

/// <summary>
/// The exception that a failed call throws. The message is a description for users, and can change between releases.
/// Use <see cref="Reason"/> to handle an error in code.
/// </summary>
public sealed class SeatkeeperException : Exception
{
    /// <summary>Creates an exception with a reason and a message.</summary>
    public SeatkeeperException(string reason, string message) : this(reason, message, null) { }

    internal SeatkeeperException(string reason, string message, Exception? cause) : base(message, cause) => Reason = reason;

    /// <summary>Gets a stable error code, such as <c>no_seats</c> or <c>unreachable</c>.</summary>
    public string Reason { get; }
}
