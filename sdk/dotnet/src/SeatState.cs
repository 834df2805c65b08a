namespace Seatkeeper;

/// <summary>The state of a seat.</summary>
public enum SeatState
{
    /// <summary>The seat has expired, was revoked or was disposed. The program must stop using it.</summary>
    Lost = 0,

    /// <summary>The seat is valid, and the last heartbeat succeeded in time.</summary>
    Active = 1,

    /// <summary>The seat was not renewed in time, but is still valid during its grace period.</summary>
    Expiring = 2,
}
