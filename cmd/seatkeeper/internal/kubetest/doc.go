// Package kubetest provides a fake and a real Kubernetes API server for testing the gate, and a client that acts as
// both user and kubelet. All pods are in the namespace "default".
package kubetest
