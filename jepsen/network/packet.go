package network

import (
	"encoding/binary"
	"net/netip"
)

// MTU is the largest packet a port carries, in bytes.
const MTU = 1500

// ipv4HeaderLen is the length of a header without options.
const ipv4HeaderLen = 20

// addresses returns the source and destination of an IPv4 packet. The last result is false for any other
// packet (mostly IPv6 router solicitations), which the switch drops.
func addresses(packet []byte) (src, dst netip.Addr, ok bool) {
	if len(packet) < ipv4HeaderLen || packet[0]>>4 != 4 {
		return src, dst, false
	}
	if n := int(binary.BigEndian.Uint16(packet[2:4])); n < ipv4HeaderLen || n > len(packet) {
		return src, dst, false
	}
	return netip.AddrFrom4([4]byte(packet[12:16])), netip.AddrFrom4([4]byte(packet[16:20])), true
}

// tcpPort returns the destination port of an IPv4 packet, or 0 if it is not a TCP packet.
func tcpPort(packet []byte) uint16 {
	const protocolTCP = 6
	header := 4 * int(packet[0]&0x0f)
	if packet[9] != protocolTCP || len(packet) < header+4 {
		return 0
	}
	return binary.BigEndian.Uint16(packet[header+2:])
}
