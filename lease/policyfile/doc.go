// Package policyfile reads and writes policies in YAML. Both the CLI and the API use it.
package policyfile
