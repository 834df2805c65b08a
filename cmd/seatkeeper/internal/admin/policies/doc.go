// Package policies implements "seatkeeper policy".
package policies
