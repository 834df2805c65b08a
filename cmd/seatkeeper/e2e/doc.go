// Package e2e contains the end-to-end tests, which start seatkeeper as real processes.
//
// The test binary is also the program under test. TestMain copies the test binary to a directory in PATH and names the
// copy seatkeeper. Run the tests with "make test-e2e".
//
// A test gets its cluster from startCluster, in fixture_cluster_test.go. The prefix of a file's name is its subject:
//
//	fixture_     helpers for all tests: clusters, addresses, clients, licenses, processes, browsers and sites
//	access_      TLS, access tokens and roles
//	agent_       the agent
//	api_         bad input, floods, tenants' limits and the OpenAPI document
//	cli_         flags and pipes, and the commands bench, dev, run and top
//	cluster_     failover, membership, recovery and backups
//	dashboard_   the dashboard, in a real browser
//	docs_        the commands of the README, the tutorial and the guides
//	doctor_      diagnosis of faults, and debug bundles
//	flexnet_     FlexNet files, lmutil, and mirrors of third-party license servers
//	history_     the usage history under failures, restores and imports
//	install_     init and join, packages, containers and config files that are written by hand
//	license_     features, vendor terms, trusted keys and proofs
//	monitoring_  Prometheus alerts and traces
//	procedures_  the operating procedures of the manual
//	reports_     usage reports, prices and logs
//	scheduler_   Slurm, Grid Engine, other job schedulers and Kubernetes
//	seats_       leases, fencing tokens, the wait queue, bookings, policies and borrowing
//	server_      the start of a server, and reloads of its config
//	site_        installations on machines in network namespaces
//	upgrade_     rolling upgrades, compatibility with the last release, and the data of all releases
package e2e
