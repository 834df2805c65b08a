// Package policyinput reads policy files and FlexNet options files for the commands that take one, and converts
// policies to and from API messages.
package policyinput
