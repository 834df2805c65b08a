package server

import (
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
)

// By default, connections may use three quarters of the memory, minus reservedMemory for the rest of the node.
const (
	reservedMemory = 256 << 20
	// connectionMemory is the cost of one connected program, including the collector's headroom and the kernel's socket.
	connectionMemory = 50_000
	// minConnections is the default limit on a machine with very little memory.
	minConnections = 1000
)

// By default, pipelines may use a sixteenth of the memory.
const (
	// pipelineMemory is the most that a caller can make one pipeline hold.
	pipelineMemory = 700 << 10
	minPipelines   = 64
)

// defaultPipelines returns how many pipelines a node with the given bytes of memory accepts.
func defaultPipelines(memory uint64) int {
	return int(min(max(memory/16/pipelineMemory, minPipelines), rpc.DefaultPipelines))
}

// unknownMemory is the result of usableMemory if nothing reports a size.
const unknownMemory = math.MaxInt64

// connectionLimit returns and logs the limit on API connections. A configured value of 0 selects the default.
func connectionLimit(configured int, log hclog.Logger) int {
	memory := usableMemory()
	files, _ := diagnosis.OpenFileLimits()
	fitting, scarce := defaultConnections(memory, files)
	limit, source := fitting, scarce
	if configured != 0 {
		limit, source = configured, "limits.connections"
	}
	fields := []any{"connections", limit, "set_by", source, "open_files", files}
	if memory != unknownMemory {
		fields = append(fields, "memory_mib", memory>>20)
	}
	log.Info("connection limit", fields...)
	if limit > fitting {
		log.Warn("limits.connections is higher than this node can hold; lower it, or remove it to get the default", "default", fitting, "set_by", scarce)
	}
	return limit
}

// usableMemory returns the smallest of the machine's memory, the container's limit and GOMEMLIMIT.
func usableMemory() uint64 {
	bytes := uint64(debug.SetMemoryLimit(-1)) // unknownMemory unless GOMEMLIMIT is set
	for _, read := range []memlimit.Provider{memlimit.FromSystem, memlimit.FromCgroup} {
		if limit, err := read(); err == nil {
			bytes = min(bytes, limit)
		}
	}
	return bytes
}

// defaultConnections returns how many connections fit into the given bytes of memory and number of open files, and names
// the scarcer of the two. A file limit of 0 means that there is none.
func defaultConnections(memory, files uint64) (limit int, source string) {
	limit, source = rpc.DefaultConnections, "default"
	if memory != unknownMemory {
		limit = max(minConnections, int((int64(memory/4*3)-reservedMemory)/connectionMemory))
		source = "memory"
	}
	if usable := files - min(diagnosis.SpareFiles, files/2); files > 0 && usable < uint64(limit) {
		return int(usable), "open file limit"
	}
	return limit, source
}
