package view

import (
	"fmt"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// AlarmLine formats an alarm. Scripts treat a line that begins with "alarm:" as a fault, so an alarm that is only for
// information has another prefix.
func AlarmLine(a *pb.Alarm) string {
	if a.Severity == alarms.Info {
		return "info: " + a.Text
	}
	return "alarm: " + a.Text
}

// LogVersion formats the newest Raft log format that a node supports. An unreachable node has the version 0, which
// leaves the cell empty.
func LogVersion(v uint32) string {
	if v == 0 {
		return ""
	}
	return fmt.Sprint(v)
}
