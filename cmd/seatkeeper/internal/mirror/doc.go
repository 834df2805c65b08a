// Package mirror implements the commands that mirror a third-party license server: "mirror", "mirror check" and
// "mirror remove".
//
// A mirror process polls the server, and sends the cluster the differences between each report and what the cluster has
// stored. The ledger decides everything else: which checkouts belong to its own jobs, which seats may be granted, and when
// a report is too old. Several processes can run the same mirror, and the ledger fences all but the active one.
package mirror
