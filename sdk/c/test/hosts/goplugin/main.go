// Command goplugin is another vendor's plug-in that is written in Go and does not use Seatkeeper. It is built with
// -buildmode=c-shared.
package main

import "C"

import "runtime"

//export plugin_start
func plugin_start() *C.char {
	runtime.GC() // needs a working runtime with threads of its own
	return C.CString("ok")
}

func main() {}
