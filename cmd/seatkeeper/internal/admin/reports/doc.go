// Package reports implements the commands that work with the usage history and its costs: "usage", "denials", "plan"
// and "price".
package reports
