// Package seats implements the commands that check out and release seats, including "run", "checkout", "borrow",
// "queue" and "booking".
package seats
