// Package clitest runs seatkeeper commands in process. Only tests import it.
package clitest
