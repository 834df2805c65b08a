namespace Seatkeeper;

/// <summary>The data of the <see cref="Seat.Changed"/> event.</summary>
/// <param name="state">The state of the seat after the change.</param>
public sealed class SeatChangedEventArgs(SeatState state) : EventArgs
{
    /// <summary>Gets the state of the seat after the change.</summary>
    public SeatState State { get; } = state;
}
