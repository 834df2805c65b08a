namespace Seatkeeper;

/// <summary>What may be believed of a seat.</summary>
public enum SeatState
{
    /// <summary>Run out, taken back or disposed.</summary>
    Lost = 0,

    /// <summary>The last heartbeat was answered in time.</summary>
    Active = 1,

    /// <summary>A heartbeat was missed; the program may go on during the grace.</summary>
    Expiring = 2,
}
