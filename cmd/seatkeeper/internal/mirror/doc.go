// Package mirror has the commands for licences that a foreign server serves: mirror, mirror check and
// mirror remove.
package mirror
