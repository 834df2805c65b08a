package wire

// PriorityALPN is a protocol name that a client adds to its TLS ClientHello if it holds seats or acts for an operator.
// A busy node serves such handshakes first. It never selects this protocol.
const PriorityALPN = "seatkeeper-priority"
