// Package flexnet implements commands that are compatible with FlexNet's lmutil, lmstat and related tools, so that
// existing scripts keep working.
package flexnet
