// Package route chooses the node that a request goes to. It sends nothing and reads no clock.
//
// The addresses may be those of several clusters. Each is known by the id that its nodes answer
// with; the empty id stands for any cluster, and for nodes that name none.
//
// Its one rule: only configured addresses are asked, and those that a node at a configured
// address listed as members.
package route
