// Package doctor diagnoses problems with a cluster, its network and its configuration, and suggests fixes. The package
// also creates support bundles.
package doctor
