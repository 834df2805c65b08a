// Package licenses implements "seatkeeper license", which signs, imports, verifies and installs license files.
package licenses
