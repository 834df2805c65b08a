# The chaos harness and the mutation tests. Included by the top-level Makefile.

NODES ?= 3
HOURS ?= 1
WORKLOAD ?= both

.PHONY: test-mutants guards
test-mutants: ## mutation tests: disable each safety check and verify that a test fails; MUTANTS=a,b selects mutants
	@CGO_ENABLED=0 go run ./tools/mutants test $(MUTANTS)

guards: test-mutants

.PHONY: jepsen-build
jepsen-build: build
	@CGO_ENABLED=0 go build -o bin/jepsen-harness ./jepsen/cmd/jepsen

.PHONY: jepsen
jepsen: jepsen-build ## break a real cluster with one fault of each family (root), FAULTS=a,b and WORKLOAD=plain|rules|both choose
	@bin/jepsen-harness run -workload $(WORKLOAD) -nodes $(NODES) $(if $(SEED),-seed $(SEED)) $(if $(FAULTS),-faults $(FAULTS))

# About two minutes: a fault of each kind of trouble, long enough for each pool to be judged.
SHORT := kill,partition-leader,pause,power-one-torn,power-all,full-disk,clock-jump,membership,delay,loss,client-cut,half-open

.PHONY: jepsen-short
jepsen-short: jepsen-build ## the harness with a few faults, where it can run (root); else says why not
	@short() { bin/jepsen-harness run -nodes $(NODES) -rate 12 $(if $(SEED),-seed $(SEED)) -faults $(SHORT); }; \
	if bin/jepsen-harness can; then short || { [ $$? -eq 2 ] && echo 'not conclusive: once more' && short; } || { [ $$? -eq 2 ] && echo 'not conclusive: a last time' && short; }; \
	else echo 'THE HARNESS WAS NOT RUN'; fi

.PHONY: jepsen-long
jepsen-long: jepsen-build ## mix faults for HOURS=n on NODES=n with SEED=s (root)
	@bin/jepsen-harness long -workload $(WORKLOAD) -nodes $(NODES) -hours $(HOURS) $(if $(SEED),-seed $(SEED)) $(if $(FAULTS),-faults $(FAULTS))

.PHONY: jepsen-mutants
jepsen-mutants: jepsen-build ## each sown bug must turn its checker red (root), MUTANTS=a,b chooses
	@CGO_ENABLED=0 go run ./tools/mutants build bin/seatkeeper-mutants
	@bin/jepsen-harness mutants -binary bin/seatkeeper-mutants $(if $(SEED),-seed $(SEED)) $(if $(MUTANTS),-mutants $(MUTANTS))

.PHONY: jepsen-replay
jepsen-replay: jepsen-build ## judge a stored run again, RUN=folder
	@bin/jepsen-harness replay $(RUN)

.PHONY: jepsen-clean
jepsen-clean: jepsen-build ## take away what a crashed run left on this machine (root)
	@bin/jepsen-harness clean
