// Package kubetest has Kubernetes API servers for tests of the gate, a fake and a real one, and a client
// that plays user and kubelet on either. All pods are in the namespace default.
package kubetest
