// Package license parses, writes, signs and verifies license files.
//
// A vendor writes a license document, signs it with its private key and sends the file to a customer. The
// customer's cluster accepts the file if it is signed with a trusted key. The file is plain text, so that
// people can read what was bought and locate errors:
//
//	seatkeeper-license/1
//	license: acme-2026-001
//	vendor: acme
//	tenant: default
//	cluster: any
//	issued: 2026-02-10
//
//	# Design team, order 4711
//	feature: cad
//	version: 2026.0
//	count: 10
//	start: 2026-02-10
//	expiry: 2027-12-31
//	serial: acme-0001
//	profile: lan
//	share: user+host max 4
//
//	— acme Az3grl…
//
// # Grammar
//
// The first line names the format and its version. The rest of the file consists of "key: value" lines, which form a
// header and then one block per feature. Each block starts with its "feature" line. Within the header or a block, keys
// may appear in any order. A duplicate, unknown or missing key is reported with its line and column. Empty lines and
// lines that begin with "#" may appear anywhere after the first line. Spaces around a line are ignored.
//
// The list below gives the syntax of a signed file. An unsigned document may also use the durations and dates of
// package timetext, such as "borrow: 7d". Sign converts them.
//
//	license, serial   A name. Serials must be unique within a file. Different vendors may use
//	                  the same names.
//	vendor            Letters, digits and "_" only, because lmstat parsers expect that.
//	tenant, feature   A name: letters, digits, "_", "-" and ".", not starting with "-" or ".".
//	                  A feature may also contain "/", ":" and "#" after its first character.
//	customer          Optional free text that programs may display.
//	cluster           "any", or the only cluster that may use the file. Give the cluster's
//	                  key (see Request) or its ID.
//	machine           Optional, up to MaxMachines times: the code of a machine that uses the
//	                  file without a server (see MachineCode). No cluster installs such a
//	                  file, and it cannot have terms that only a server can enforce.
//	issued            A date, such as 2026-02-10.
//	version           A decimal number, such as 2026.0.
//	count             The number of seats, from 1 to lease.MaxCount.
//	start             The first valid day. If omitted, the feature is valid immediately.
//	expiry            The last valid day, or "never". It is required, so that a forgotten
//	                  line cannot make a license perpetual.
//	profile           The lease TTL and grace period: default, lan, wan, ci, or explicit values
//	                  such as "lifespan 45s grace 15s" (units ms, s, m, h). Optional.
//	share             "none", or a rule such as "user+host max 4". Up to 4 sessions with the
//	                  same user and host then share a seat, and the next session takes another.
//	                  The fields are user, host, display and vendor. Adding "total 8" limits
//	                  such a group to 8 sessions across all of its seats. The default is lease.DefaultShareRule.
//
// A block that starts with "package" or "suite" defines a bundle of features, and has one "component" line for each
// feature. Each seat of a package provides separate seats of every component. In a suite, one seat covers all the
// components that one session or share group uses at the same time.
//
//	component         NAME, NAME:VERSION or NAME:VERSION:COUNT. VERSION defaults to the package's
//	                  version. COUNT is the number of seats per seat of the package.
//
// Any kind of block may also use these less common settings:
//
//	count             "uncounted" means unlimited seats. Each use still gets a lease and is reported.
//	tokens            A price such as "5 of units": each seat also uses five seats of the same
//	                  vendor's feature "units". If count is uncounted, only those tokens limit use.
//	grace             How long the feature stays usable after expiry, such as "14 days". An alarm
//	                  is raised during that time.
//	tz                The UTC offset for the start and expiry dates, such as +05:30. Default: UTC.
//	overdraft         How many seats above count a policy may allow. They are flagged as overdraft.
//	borrow            The longest borrow period, such as "96h", or "off" (the default).
//	linger            The minimum time that a seat stays in use after it is checked in.
//	idle-floor        The minimum idle time before a policy may reclaim a seat.
//	min-checkout      The minimum time for which a checkout occupies its seat.
//	max-lease-time    The upper bound on a lease's TTL plus grace period. It overrides any policy.
//	borrow-reclaim    "off" stops operators from freeing a borrowed seat before its term ends.
//	end-at-expiry     "yes" ends running leases when the license no longer covers their seats.
//	named-users       "yes" makes the count a number of people, whom the customer's policy names.
//	issued            The issue date of this block, if it differs from the file's.
//	supersedes        Names of features of the same vendor and tenant. Once this block starts, it
//	                  replaces their entitlements that have an earlier issue date.
//	variant           Free text. Seats of different variants are kept in separate pools.
//	#@attribute       KEY=value, which policy rules can use to select the block. Repeatable.
//
// In a signed file, the keys max-lease-time, borrow-reclaim, end-at-expiry, named-users and final have the prefix "#@",
// so that earlier SDKs skip them as comments. Sign adds the prefix.
//
// # Dates
//
// A date means a whole day at the UTC offset given by the "tz" key, regardless of the machine's time zone. A feature
// is valid from the first instant of its start day to the last instant of its expiry day. After expiry, the feature
// remains usable for its grace days, which last 24 hours each. The "tz" key takes an offset instead of a zone name, so
// that expiry does not depend on a machine's time zone database.
//
// # Signature
//
// A signed file is a signed note (golang.org/x/mod/sumdb/note) with one to four Ed25519 signatures. Each key is
// named after a vendor and is valid only for that vendor's licenses. The signature covers the normalized text, which
// is UTF-8 with no byte order mark, LF line endings, no spaces around its lines and one final newline. A file therefore
// still verifies after an editor or a mail program has changed its encoding, its line endings or the spaces around its
// lines. Any change to the text itself invalidates the signature.
//
// Verify checks the signature before it parses any other part of the file. Inspect skips verification, so its result
// is only suitable for display.
//
// The package never reads a clock. Callers pass the date to Check.
package license
