// Package files reads small files with a size limit and creates files without overwriting existing ones.
package files
