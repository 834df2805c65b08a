// Package setup implements "seatkeeper init" and "seatkeeper join", which turn a host into a node of a cluster with TLS
// and authentication.
//
// Both commands put the config file in place last. A host without that file can therefore repeat the command, and a host
// that has it is complete, so that the command only starts the service. Neither command ever changes an existing config
// file or CA key.
package setup
