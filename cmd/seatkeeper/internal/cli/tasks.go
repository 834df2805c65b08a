package cli

const (
	toConnect       = "to connect this computer, run `seatkeeper connect STRING` with the connection string from your administrator"
	toManageUsers   = "to add a user, run `seatkeeper connection-string --new-token --user NAME`; to remove one, run `seatkeeper token revoke --user NAME`"
	toOpenDashboard = "to open the dashboard, point a browser to /ui/ on the API port of any node"
	toReport        = "to print a report, run `seatkeeper usage`; to export it, add -o csv"
)

// taskAdvice says how to do the tasks whose names people try as commands. A command with a similar spelling would do
// something else.
var taskAdvice = map[string]string{
	"seatkeeper login":        toConnect,
	"seatkeeper invite":       toManageUsers,
	"seatkeeper user":         toManageUsers,
	"seatkeeper users":        toManageUsers,
	"seatkeeper open":         toOpenDashboard,
	"seatkeeper dashboard":    toOpenDashboard,
	"seatkeeper report":       toReport,
	"seatkeeper export":       toReport,
	"seatkeeper usage export": toReport,
	"seatkeeper who":          "to see who holds seats, run `seatkeeper leases`",
	"seatkeeper why":          "to see whether you would get a seat now, run `seatkeeper preview FEATURE`; to see why you were denied, run `seatkeeper denials`",
	"seatkeeper wait":         "to wait for a seat, run `seatkeeper run FEATURE --wait 30m -- COMMAND`; to see who is waiting, run `seatkeeper queue`",
	"seatkeeper reserve":      "to reserve seats for a team, add a reserve rule with `seatkeeper policy`; to set seats aside for a job, use `seatkeeper booking`",
}

// argumentAdvice is for commands that take no arguments, and whose names people mistake for another task.
var argumentAdvice = map[string]string{
	"seatkeeper renew": "; this command sends a heartbeat, so to renew a license, use `seatkeeper usage renewal` and `seatkeeper license apply`",
}
