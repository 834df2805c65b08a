// Package consumer parses lmstat output the way monitoring tools do, so that tests can check what those tools would
// see.
package consumer
