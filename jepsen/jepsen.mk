# The chaos harness and the mutation tests. Included by the top-level Makefile.

NODES ?= 3
HOURS ?= 1
WORKLOAD ?= all

.PHONY: test-mutants list-mutants
test-mutants: ## mutation tests: disable each safety check and verify that a test fails; MUTANTS=a,b selects mutants
	@CGO_ENABLED=0 go run ./tools/mutants test $(MUTANTS)

list-mutants: ## list the mutants of test-mutants
	@CGO_ENABLED=0 go run ./tools/mutants list

.PHONY: jepsen-build
jepsen-build: build
	@CGO_ENABLED=0 go build -o bin/jepsen-harness ./jepsen/cmd/jepsen

.PHONY: jepsen
jepsen: jepsen-build ## chaos test: inject each fault once into a real cluster; options FAULTS=a,b WORKLOAD=plain|rules|balancer|all SEED=n (needs root)
	@bin/jepsen-harness run -workload $(WORKLOAD) -nodes $(NODES) $(if $(SEED),-seed $(SEED)) $(if $(FAULTS),-faults $(FAULTS))

.PHONY: jepsen-short
jepsen-short: jepsen-build ## chaos test for CI: inject twelve fixed faults and four chosen by SEED=n (skipped without root)
	@if bin/jepsen-harness can; then bin/jepsen-harness short -nodes $(NODES) -rate 12 $(if $(SEED),-seed $(SEED)); \
	else echo 'SKIPPED: the chaos harness did not run'; fi

.PHONY: jepsen-long
jepsen-long: jepsen-build ## chaos test: inject random, overlapping faults; options HOURS=n NODES=n SEED=n (needs root)
	@bin/jepsen-harness long -workload $(WORKLOAD) -nodes $(NODES) -hours $(HOURS) $(if $(SEED),-seed $(SEED)) $(if $(FAULTS),-faults $(FAULTS))

.PHONY: jepsen-mutants
jepsen-mutants: jepsen-build ## verify that the chaos harness catches deliberate bugs; MUTANTS=a,b selects mutants (needs root)
	@CGO_ENABLED=0 go run ./tools/mutants build bin/seatkeeper-mutants
	@bin/jepsen-harness mutants -binary bin/seatkeeper-mutants $(if $(SEED),-seed $(SEED)) $(if $(MUTANTS),-mutants $(MUTANTS))

.PHONY: jepsen-replay
jepsen-replay: jepsen-build ## check the stored chaos run in RUN=directory again
	@bin/jepsen-harness replay $(RUN)

.PHONY: jepsen-clean
jepsen-clean: jepsen-build ## remove the processes, mounts and namespaces of a crashed chaos run (needs root)
	@bin/jepsen-harness clean
