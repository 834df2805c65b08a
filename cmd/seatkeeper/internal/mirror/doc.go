// Package mirror implements the commands that mirror a third-party license server: "mirror", "mirror check" and
// "mirror remove".
package mirror
