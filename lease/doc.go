// Package lease implements Seatkeeper's licensing rules: who may hold which seat, for how long, and what
// happens when a lease is not renewed. Its main type is [Ledger], the ledger, which is the state that Raft
// replicates.
//
// # Terms
//
//   - A tenant installs licenses. Each license has entitlements (license lines), and these add up to pools of
//     numbered seats.
//   - A session is one run of a client process. Its principal is the user, host and project for which it runs.
//   - A checkout gives a session a lease, which carries a fencing token. Each heartbeat of the session extends
//     the lease by one TTL ([Profile].Lifespan). If the TTL passes, the seats stay in use for a grace period
//     and are then reclaimed.
//   - A charge ([ChargeRecord]) holds the seats of one lease, or of several leases that share seats. "Charged"
//     in an identifier means "in use".
//   - A draw ([DrawRecord]) holds the license tokens or suite seats that pay for a charge. They come from a
//     second pool, the paying pool.
//   - A pinned lease ([Pin]) ends at a fixed time that heartbeats do not extend. Borrowed and lingering leases
//     are pinned.
//   - A queue entry ([QueueEntry]) is a request that waits for seats. It has a claim on the waitlist of each pool
//     that could serve it.
//   - A booking holds seats for a job that a scheduler is about to start.
//   - A mirror reports the seats of a third-party license server, which the ledger stores as external pools.
//   - A slot is the index of a row in one of the ledger's tables. Slot 0 means "none".
//
// # Files
//
// File names begin with their subject: book (the tables, and how they are loaded and checked), checkout,
// session, release, seats (free, oversold, lingering, pinned and reclaimed seats), share, draw, queue, booking,
// borrow, licence, policy, external (mirrors), query, restore and fence. Start with checkout.go and admission.go. The legacy_*.go
// files hold the rules of log versions 1 to 4.
//
// # Determinism
//
// The package is a pure function of its input. It imports only the standard library and its own subpackages. It
// starts no goroutines, reads no clock, writes no log and never lets map iteration order affect a result.
// Ledgers that apply the same commands at the same times therefore produce identical snapshots.
//
// The caller supplies the time through [Ledger.Advance]. That time must never decrease, and it must not run
// faster than real time while leases are being renewed. The same call supplies the calendar date, which decides
// when licenses start and expire.
package lease
