// Package localnode has what commands need to work with the node on this host: its settings, its health endpoints and
// the file that authorizes an admin token reset.
package localnode
