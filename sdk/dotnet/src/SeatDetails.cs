namespace Seatkeeper;

/// <summary>What was granted, and by which licence.</summary>
public sealed record SeatDetails(
    string Feature, string Version, int Count, ulong LeaseId, ulong FencingToken, bool Borrowed,
    string LicenseId, string Customer, string Vendor, string Variant, DateTimeOffset? Expires);
