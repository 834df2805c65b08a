// Package dev runs complete clusters on the local machine for development, the demo and benchmarks.
package dev
