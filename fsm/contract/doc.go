// Package contract tests that the ledger grants what the license documents sell, no more and no less.
//
// The checker is written from RULES.md, which completes docs/reference/counting.md, and shares no code with the ledger.
// It sees only the documents, the responses and the list of leases. When a rule changes, change RULES.md first
// and then write the check from that text. A checker that copies the ledger also copies its mistakes.
//
// The checker enforces two invariants on random purchase histories:
//
//  1. After a grant that takes a seat, all holders of that product fit the seats that are sold today.
//  2. No request is denied if its user's seat can serve it, or if an acceptable pool has room wherever the
//     holders without a seat are counted.
//
// It also checks overdraft, end-at-expiry, seat sharing and the moves of seats after a change. The pool that a
// lease lists is a claim, which the checker verifies at the grant and at every move. Where the rules leave the
// ledger a choice, such as which seats are in excess, every choice passes. Each history ends with all users restarting
// their programs, which shows whether the ledger has chosen more lingering seats than are in excess.
//
// A second property needs no checker: a history gives the same answers whether its renewals keep the version or raise it.
//
// # Running the tests
//
//	make quick PKG=./fsm/contract                                           300 histories
//	SEATKEEPER_PROGRAMS_FOR=5m make quick PKG=./fsm/contract RUN=Properties fresh histories for five minutes
//	make quick PKG=./fsm/contract RUN=Avoidable ARGS='-v -avoidable 500'    the share of avoidable denials
//
// For a number of fresh histories, set SEATKEEPER_PROPERTY_SEEDS to that number and SEATKEEPER_PROGRAM to the
// first seed.
//
// # Files
//
//	document   license documents and their text
//	sold       what the documents sell on a day
//	checker    the holders of seats, as the responses and the list of leases show them
//	guesses    the pools that a lease can be in, where its listing leaves that open
//	requests   the checks of grants and denials
//	changes    the checks of moves, trade-ins and end-at-expiry
//	restarts   the check of owners who return to their lingering seats
//	twin       two ledgers whose renewals differ only in the version
//	avoidable  the search for an assignment that would have avoided a denial
//	vendor     random purchases
//	history    random users and dates
//	named      histories of named users, and the checks of their places
//	warnings   the comparison of the warnings about a file with what it does; replay has its ledgers, and
//	           warnings_named its named users
//	calendar   the comparison of the calendar of seats with the documents
//	site       the ledger under test
//	report     the description of a failed history
//	contract   the tests
package contract
