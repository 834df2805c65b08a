namespace Seatkeeper;

/// <summary>The properties of a seat and its license.</summary>
/// <param name="Feature">The name of the feature.</param>
/// <param name="Version">The highest version of the feature that the license covers.</param>
/// <param name="Count">The number of seats.</param>
/// <param name="LeaseId">The ID of the lease.</param>
/// <param name="FencingToken">
/// A number that increases with each grant. A service can verify it, together with the lease ID, to check that the
/// lease is current.
/// </param>
/// <param name="Borrowed">Whether the seat is borrowed for offline use.</param>
/// <param name="LicenseId">The ID of the license.</param>
/// <param name="Customer">The customer that the license was issued to.</param>
/// <param name="Vendor">The vendor that issued the license.</param>
/// <param name="Variant">Free text from the vendor, such as an edition.</param>
/// <param name="Expires">When the license expires, or null if it never does.</param>
public sealed record SeatDetails(
    string Feature, string Version, int Count, ulong LeaseId, ulong FencingToken, bool Borrowed,
    string LicenseId, string Customer, string Vendor, string Variant, DateTimeOffset? Expires);
