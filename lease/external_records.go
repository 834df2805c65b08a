package lease

// ExternalSource names the mirror and the third-party license server that seats belong to. It is zero for seats that
// only Seatkeeper issues.
type ExternalSource struct {
	Mirror string
	// Server is the server's name in the report, such as 27000@lic1. It is empty if the report does not name a server.
	Server string
}
