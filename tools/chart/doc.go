// Package chart tests the Helm chart and the Compose file with the programs that read them: Helm's engine,
// the Kubernetes API types, the Compose loader and seatkeeper. The package is a separate module, to keep
// those many dependencies out of the main module.
package chart
