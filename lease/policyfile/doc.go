// Package policyfile reads and writes a policy as YAML, for the command line and the API alike.
package policyfile
