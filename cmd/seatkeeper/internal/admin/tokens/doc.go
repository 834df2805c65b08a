// Package tokens implements the commands that give access to a cluster: "acl", "token", "connection-string" and
// "connect".
package tokens
