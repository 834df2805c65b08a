//go:build !linux && !darwin

package transport

// sendQueue returns 0, because the size of the send queue is unknown on this system. Data then counts as delivered when
// the kernel has accepted it.
func sendQueue(uintptr) int { return 0 }
