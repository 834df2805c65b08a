// Package files reads small files with a size limit, creates files without overwriting existing ones, and sets their owners.
package files
