// Package child bounds the commands that a config names: what they leave running, and what they print.
package child
