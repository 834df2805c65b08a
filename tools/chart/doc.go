// Package chart tests the Helm chart and the Compose file. The tests load the files with Helm's engine, the Kubernetes
// API types, the Compose loader and seatkeeper. The package is a separate Go module, so that the main module does not
// depend on those libraries.
package chart
