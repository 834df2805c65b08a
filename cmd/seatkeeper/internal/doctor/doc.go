// Package doctor diagnoses problems with a cluster, its network and its configuration, and suggests fixes. It also
// creates support bundles.
package doctor
