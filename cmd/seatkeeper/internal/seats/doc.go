// Package seats implements the commands that check out and release seats, including "run", "checkout", "borrow",
// "queue", "booking" and "agent".
package seats
