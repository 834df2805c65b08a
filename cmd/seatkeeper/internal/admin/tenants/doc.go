// Package tenants implements "seatkeeper tenant".
package tenants
