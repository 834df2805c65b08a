package generator

import "github.com/seatkeeper/seatkeeper/lease"

// A stepKind is one kind of step. It has either a request or a run function.
type stepKind struct {
	weight int
	// request returns a command for a tenant, or nil if the command has no target. Several requests can share a log entry.
	request func(*Generator, *tenant) lease.Command
	// run proposes its own entries, or acts on the whole cluster.
	run   func(*Generator)
	needs Scope
	// essential kinds occur in every program.
	essential bool
	// purchaseFactor multiplies the weight in the scopes of purchases.go. 0 means 1.
	purchaseFactor int
}

var stepKinds = []stepKind{
	// sessions.go
	{weight: 120, request: (*Generator).checkout, essential: true, purchaseFactor: 5},
	{weight: 45, request: (*Generator).checkIn, essential: true, purchaseFactor: 5},
	{weight: 25, request: (*Generator).renew},
	{weight: 20, request: (*Generator).renewMany, purchaseFactor: 2},
	{weight: 10, request: (*Generator).kill},
	{weight: 8, request: (*Generator).leaveQueue},
	{weight: 4, request: (*Generator).cancelWaiter},
	{weight: 6, request: (*Generator).forgeExpiry, needs: FaultyClients},
	{weight: 3, request: (*Generator).forgeSessionExpiry, needs: FaultyClients},
	{weight: 2, run: (*Generator).sendVisitors},

	// generator.go
	{weight: 30, request: (*Generator).repeat},

	// borrowing.go
	{weight: 26, request: (*Generator).borrow, purchaseFactor: 2},
	{weight: 7, request: (*Generator).renewBorrow},
	{weight: 7, request: (*Generator).returnEarly},
	{weight: 7, request: (*Generator).revokeBorrow},

	// bookings.go
	{weight: 14, request: (*Generator).makeBooking, purchaseFactor: 2},
	{weight: 16, request: (*Generator).holdBooking},
	{weight: 4, request: (*Generator).shrinkBooking},
	{weight: 5, request: (*Generator).cancelBooking},

	// licenses.go, signatures.go and policies.go
	{weight: 14, request: (*Generator).installLicense, purchaseFactor: 5},
	{weight: 4, request: (*Generator).removeLicense},
	{weight: 4, request: (*Generator).signAgain, needs: Editions},
	{weight: 12, request: (*Generator).applyPolicy},

	// mirrors.go
	{weight: 30, run: (*Generator).reportMirror, needs: Mirrors},
	{weight: 2, request: (*Generator).reserveForMirror, needs: Mirrors},
	{weight: 2, request: (*Generator).noteMirrorStatus, needs: Mirrors},
	{weight: 2, request: (*Generator).removeMirror, needs: Mirrors},

	// time.go
	{weight: 50, run: (*Generator).passTime, essential: true, purchaseFactor: 2},
	{weight: 25, run: (*Generator).expireSome, needs: LateExpiry},
	{weight: 3, run: (*Generator).tick},
	{weight: 5, run: (*Generator).shiftClock, needs: WrongClocks},
	{weight: 2, run: (*Generator).disputeDate, needs: WrongClocks},
	{weight: 3, run: (*Generator).confirmDate, needs: WrongClocks},

	// cluster.go
	{weight: 14, run: (*Generator).reloadReplica, essential: true},
	{weight: 3, run: (*Generator).elect},
	{weight: 10, run: (*Generator).takeBackup},
	{weight: 5, run: (*Generator).restore},
	{weight: 1, run: (*Generator).abandonRestore},
	{weight: 2, run: (*Generator).recoverCluster, needs: Disasters},
	{weight: 1, run: (*Generator).fence, needs: Disasters},
	{weight: 2, request: (*Generator).liftFence, needs: Disasters},

	// settings.go
	{weight: 2, request: (*Generator).setPrices},
	{weight: 2, request: (*Generator).setProducts},
	{weight: 1, request: (*Generator).setNote},
	{weight: 4, run: (*Generator).changeKeys},
	{weight: 5, run: (*Generator).changeAccess},
	{weight: 1, run: (*Generator).retireNode},
	{weight: 1, request: (*Generator).recordLogImport},
}
