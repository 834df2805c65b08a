// Package certs loads TLS certificates, reloads them when their files change, and creates new ones.
package certs
