// Package status implements "seatkeeper status".
package status
