// Package kubetest runs a fake or a real Kubernetes API server for the tests of "seatkeeper gate". The package's client
// creates pods like a user and updates their status like a kubelet.
package kubetest
