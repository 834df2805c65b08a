// Package files creates files without overwriting existing ones, and sets their owners.
package files
