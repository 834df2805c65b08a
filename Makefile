# Everything a developer does. "make" alone lists it. Needs Go; the race detector also
# needs a C compiler, and without one the tests run without it and say so.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
# Packages want a number first: v1.2.3 is 1.2.3, anything else is before 0.0.1.
PACKAGE_VERSION = $(patsubst v%,%,$(if $(filter v0% v1% v2% v3% v4% v5% v6% v7% v8% v9%,$(VERSION)),$(VERSION),v0.0.0-git.$(VERSION)))
# The date of everything in packages and images: that of the source.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
LDFLAGS := -s -w -X main.version=$(VERSION)
# The same for builds, tests and tools, so that they share what is compiled. The tag has Raft and
# memberlist use hashicorp/go-metrics in place of the abandoned armon/go-metrics.
export GOFLAGS := -trimpath -tags=hashicorpmetrics $(GOFLAGS)
SEEDS ?= 25
# Two packages at a time: the cluster's tests start real servers and time real elections.
TEST_FLAGS := -timeout 30m -p 2
# What takes longest begins first.
TEST_FIRST := ./cmd/seatkeeper/e2e ./cluster ./bench ./jepsen/checker
# Whose tests try a part of what they can in make test: make stories tries all of it, without
# the race detector, which makes their loops eight times as long and has one goroutine to watch.
SHORTENED = $(filter-out ./cmd/seatkeeper/e2e/,$(sort $(dir $(shell grep -rlF --include='*_test.go' --exclude-dir=bin 'testing.Short()' .))))
TOOLS := bin/tools
WEB_TOOLS := tools/web/node_modules
# What so many calls carry that their encoding has generated code.
HOT_PROTO := rpc/proto/seatkeeper/v1/seats.proto
GO_FILES = $(shell git ls-files -co --exclude-standard -- '*.go')
PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
# 0 for root, who can do what asks for another root folder.
ROOT := $(filter 0,$(shell id -u))
# -race needs cgo and a C compiler.
HAVE_CC := $(shell command -v gcc >/dev/null 2>&1 || command -v cc >/dev/null 2>&1 || command -v clang >/dev/null 2>&1 && echo yes)
# Each process of the program makes go-runewidth's tables before anything else, which takes
# a quarter of a second with the race detector and is done by one goroutine.
RACE := $(if $(HAVE_CC),-race -gcflags=github.com/mattn/go-runewidth=-race=false,)
# How long a process that was built with the race detector lives on when it is done; else it is
# a second, and the tests start hundreds.
RACE_ENDS := GORACE="atexit_sleep_ms=50 $${GORACE:-}"

.PHONY: help
help: ## list what can be made
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F ':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'

.PHONY: build
build: ## build bin/seatkeeper
	@CGO_ENABLED=0 go build -ldflags '$(LDFLAGS)' -o bin/seatkeeper ./cmd/seatkeeper

.PHONY: demo
demo: build ## run the story against three server processes: kill the leader, lose nothing
	@bin/seatkeeper demo

.PHONY: dev
dev: build ## keep a three-node cluster running on this machine
	@bin/seatkeeper dev

.PHONY: test
test: ## run the tests of every package, with the race detector where there is a C compiler (five to ten minutes)
	@$(if $(HAVE_CC),,echo 'no C compiler found: running the tests WITHOUT the race detector';) \
	$(RACE_ENDS) $(if $(HAVE_CC),CGO_ENABLED=1,CGO_ENABLED=0) tools/gotest -short -vet=off $(RACE) $(TEST_FLAGS) $(TEST_FIRST) ./...

.PHONY: stories
stories: $(WEB_TOOLS) ## run the long stories on real processes too, those in a browser among them, and in full what make test tries a part of (a quarter of an hour)
	@tools/gotest -vet=off $(TEST_FLAGS) $(SHORTENED)
	@$(RACE_ENDS) $(if $(HAVE_CC),CGO_ENABLED=1,CGO_ENABLED=0) tools/gotest -vet=off $(RACE) $(TEST_FLAGS) ./cmd/seatkeeper/e2e

.PHONY: sim
sim: ## simulate the cluster on virtual time, SEEDS=n seeds; of three worlds one has policies, queue, bookings, borrowing
	@go test ./cluster/sim -count=1 -timeout 60m -run TestInvariantsHoldUnderFaults -seeds $(SEEDS) -length 10m

.PHONY: sim-long
sim-long: ## simulate 1,000 seeds of one virtual hour; what fails is kept in bin/trails
	@GOGC=300 go test ./cluster/sim -count=1 -timeout 120m -v -run TestInvariantsHoldUnderFaults -seeds 1000 -length 1h -trails $(CURDIR)/bin/trails

.PHONY: sim-ruled
sim-ruled: ## simulate 240 seeds of 20 virtual minutes, two worlds of three with rules
	@go test ./cluster/sim -count=1 -timeout 60m -v -run TestInvariantsHoldUnderFaults -ruled -seed 2040 -seeds 240 -length 20m -trails $(CURDIR)/bin/trails

.PHONY: crash-points
crash-points: ## lose power in each log, stable and snapshot write of a scripted run, 3,000 points
	@go test ./cluster/sim -count=1 -timeout 60m -v -run TestNoCrashPointLosesAnything -points 3150 -trails $(CURDIR)/bin/trails

# What depends on the log's version, and what holds it together, in the build that tests upgrade to.
NEXT_TESTS := Version|Upgrade|Kind|Released|Fixture|Snapshot|Backup|Restore|Log

.PHONY: next
next: ## vet the build that upgrades are tested with (tag nextversion), and run its tests of versions and formats
	@go vet -tags nextversion ./fsm/... ./cluster ./rpc ./cmd/seatkeeper/...
	@go test -tags nextversion -count=1 -timeout 8m -run '$(NEXT_TESTS)' ./fsm ./cluster ./cluster/storage ./rpc

.PHONY: peers-build
peers-build:
	@cd jepsen/peers && CGO_ENABLED=0 go build -o $(CURDIR)/bin/peers .

.PHONY: bench
bench: build peers-build ## measure beside etcd and Redis in turn, write docs/benchmarks.md; QUICK=1 only tries it, RESUME=1 goes on where one was stopped (needs redis-server)
	@command -v redis-server >/dev/null || { echo 'redis-server is missing: apt-get install redis-server' >&2; exit 1; }
	@bin/peers compare $(if $(RESUME),-resume) -seatkeeper bin/seatkeeper \
	  $(if $(QUICK),-quick -keep bin/bench-quick.json -out bin/bench-quick.md -plots bin/bench-quick,-keep bin/bench.json -out docs/benchmarks.md -plots docs/bench)

.PHONY: third-party
third-party: ## collect the licence texts of all that is linked into bin/third-party.txt, for packages and images
	@mkdir -p bin && CGO_ENABLED=0 GOOS=linux deploy/third-party.sh ./cmd/seatkeeper > bin/third-party.txt

.PHONY: packages
packages: build third-party $(TOOLS)/nfpm ## Debian and RPM packages for amd64 and arm64 in bin/packages
	@rm -rf bin/packages && mkdir -p bin/packages/completion
	@bin/seatkeeper completion bash > bin/packages/completion/seatkeeper.bash
	@bin/seatkeeper completion zsh > bin/packages/completion/_seatkeeper
	@bin/seatkeeper completion fish > bin/packages/completion/seatkeeper.fish
	@SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) bin/seatkeeper man bin/packages/man && gzip -n9 bin/packages/man/*.1
	@for arch in amd64 arm64; do \
	  mkdir -p bin/packages/$$arch && \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$$arch go build -ldflags '$(LDFLAGS)' -o bin/packages/$$arch/seatkeeper ./cmd/seatkeeper && \
	  for kind in deb rpm; do \
	    SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) ARCH=$$arch VERSION=$(PACKAGE_VERSION) $(TOOLS)/nfpm package --config deploy/nfpm.yaml --packager $$kind --target bin/packages || exit 1; \
	  done || exit 1; \
	done

.PHONY: packages-check
packages-check: packages ## make the packages twice: they must be the same byte for byte, and hold what they should
	@cd bin/packages && sha256sum *.deb *.rpm > ../packages.sha256
	@$(MAKE) --no-print-directory packages >/dev/null
	@cd bin/packages && sha256sum --quiet -c ../packages.sha256 && echo "packages are the same each time"
	@go test -count=1 -run 'TestPackagesHold' ./deploy

.PHONY: cleanroot
cleanroot: $(ROOT:0=bin/cleanroot.tar) ## make a Debian with nothing in it, for the two below (root: debootstrap)

.PHONY: install-check
install-check: packages cleanroot ## install, upgrade, remove and purge the packages on a clean Debian (root: debootstrap)
	@$(if $(ROOT),,echo 'not root: the packages were NOT installed';) \
	SEATKEEPER_CLEAN_ROOT=$(ROOT:0=$(CURDIR)/bin/cleanroot.tar) go test -count=1 -timeout 10m -v -run 'Package' ./deploy

.PHONY: drill
drill: packages cleanroot ## work through the runbook on machines with the Debian package, under clients (root: debootstrap)
	@deploy/drill.sh bin/packages/seatkeeper_*_$$(dpkg --print-architecture).deb

bin/cleanroot.tar: deploy/cleanroot.sh
	@deploy/cleanroot.sh make $@

.PHONY: slurm
slurm: ## run JOBS=500 jobs for five seats under Slurm, then as many for mirrored seats (root: slurmctld, slurmd, munge)
	@SEATKEEPER_SLURM_JOBS=$(or $(JOBS),500) go test -vet=off -count=1 -v -timeout 1h -run TestSlurm ./cmd/seatkeeper/e2e

.PHONY: chart
chart: image ## check chart and compose file by their tools' own code, follow their pages with the image (root)
	@cd tools/chart && go vet . && go test -count=1 .

# A folder with kube-apiserver and etcd.
KUBERNETES ?= bin/kubernetes/bin

.PHONY: kubernetes
kubernetes: $(KUBERNETES) ## send 1,000 pods through the gate on a real API server on loopback (needs micromamba, or KUBERNETES=folder)
	@go test -vet=off -count=1 -v ./cmd/seatkeeper/e2e -run TestPodsTakeTurns -pods 1000 -kubernetes $(abspath $(KUBERNETES))

bin/kubernetes/bin:
	@micromamba create -y -q -p $(CURDIR)/bin/kubernetes -c conda-forge kubernetes-server=1.34 etcd

.PHONY: image-check
image-check: ## build the image twice, and run it in an otherwise empty root (root)
	@cd tools/image && go vet . && go test -count=1 .

.PHONY: image
image: third-party $(TOOLS)/image ## container images for amd64 and arm64 in bin/image, for docker load; needs no Docker
	@rm -rf bin/image && mkdir -p bin/image
	@for arch in amd64 arm64; do \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$$arch go build -ldflags '$(LDFLAGS)' -o bin/image/seatkeeper-$$arch ./cmd/seatkeeper && \
	  $(TOOLS)/image -binary bin/image/seatkeeper-$$arch -licences bin/third-party.txt -arch $$arch -version $(VERSION) -out bin/image/seatkeeper-$(VERSION)-linux-$$arch.tar || exit 1; \
	done

.PHONY: check
check: fmt shellcheck vet web-check staticcheck gen-check cross arrows guards test ## all checks: format, vet, staticcheck, generated code, platforms, arrows, race, short simulation

.PHONY: fmt
fmt: ## check the format of all Go files
	@bad=$$(gofmt -l $(GO_FILES)); if [ -n "$$bad" ]; then echo "not formatted (run gofmt -w): $$bad" >&2; exit 1; fi

.PHONY: shellcheck
shellcheck: ## check all shell files: those named so, and those that begin so
	@{ git ls-files -co --exclude-standard -- '*.sh'; git grep --untracked -InE '^#!.*[/ ](ba)?sh( |$$)' | sed -n 's/:1:#!.*//p'; } | sort -u | xargs shellcheck -x

.PHONY: vet
vet: ## run go vet
	@go vet ./...

.PHONY: staticcheck
staticcheck: $(TOOLS)/staticcheck ## run staticcheck
	@$(TOOLS)/staticcheck ./...

.PHONY: web-check
web-check: $(WEB_TOOLS) $(TOOLS)/buf ## lint the dashboard's JavaScript and check its types against the .proto files (needs npm)
	@$(TOOLS)/buf build rpc/proto --exclude-source-info -o '-#format=json' | node tools/web/api-types.mjs rpc/proto/gateway.yaml > bin/api.d.ts
	@$(WEB_TOOLS)/.bin/tsc -p tools/web
	@$(WEB_TOOLS)/.bin/oxlint -c tools/web/oxlint.json rpc/console/assets tools/web/api-types.mjs

$(WEB_TOOLS): tools/web/package-lock.json
	@cd tools/web && npm ci --ignore-scripts --no-audit --no-fund

.PHONY: arrows
arrows: ## check which package may import which, and the pinned versions
	@go test -count=1 ./tools/check

.PHONY: gen
gen: $(TOOLS)/buf $(TOOLS)/protogen ## generate Go code from the .proto files
	@PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate rpc/proto --template rpc/proto/buf.gen.yaml
	@PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate rpc/proto --template rpc/proto/buf.gen.hot.yaml --path $(HOT_PROTO)
	@PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate fsm/proto --template fsm/proto/buf.gen.yaml

.PHONY: gen-check
gen-check: $(TOOLS)/buf $(TOOLS)/protogen ## check that the generated code is that of the .proto files
	@PATH="$(CURDIR)/$(TOOLS):$$PATH" buf lint
	@tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && \
	PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate rpc/proto --template rpc/proto/buf.gen.yaml -o "$$tmp" && \
	PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate rpc/proto --template rpc/proto/buf.gen.hot.yaml --path $(HOT_PROTO) -o "$$tmp" && \
	PATH="$(CURDIR)/$(TOOLS):$$PATH" buf generate fsm/proto --template fsm/proto/buf.gen.yaml -o "$$tmp" && \
	for f in $$(cd "$$tmp" && find . -name '*.go'); do \
	  cmp -s "$$tmp/$$f" "$$f" || { echo "$$f is not what its .proto says: run make gen" >&2; exit 1; }; \
	done && \
	for f in $$(find rpc/proto fsm/proto -name '*.pb*.go'); do \
	  [ -f "$$tmp/$$f" ] || { echo "$$f comes from no .proto file: remove it" >&2; exit 1; }; \
	done

.PHONY: cross
cross: ## build binary and SDK for every platform
	@for p in $(PLATFORMS); do \
	  echo "build $$p"; \
	  CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/} go build -o /dev/null ./cmd/seatkeeper; \
	  CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/} go build ./rpc/client; \
	done

include jepsen/jepsen.mk sdk/sdk.mk

.PHONY: clean
clean: ## remove what was built
	@rm -rf bin

# Tools are built from tools/*/go.mod, whose versions are pinned apart from ours.
$(TOOLS)/buf: tools/buf/go.mod tools/buf/go.sum
	@mkdir -p $(TOOLS)
	@cd tools/buf && CGO_ENABLED=0 go build -o $(CURDIR)/$@ github.com/bufbuild/buf/cmd/buf

$(TOOLS)/nfpm: tools/nfpm/go.mod tools/nfpm/go.sum
	@mkdir -p $(@D)
	@cd tools/nfpm && CGO_ENABLED=0 go build -o $(CURDIR)/$@ github.com/goreleaser/nfpm/v2/cmd/nfpm

$(TOOLS)/image: tools/image/go.mod tools/image/go.sum tools/image/main.go
	@mkdir -p $(@D)
	@cd tools/image && CGO_ENABLED=0 go build -o $(CURDIR)/$@ .

$(TOOLS)/staticcheck: tools/staticcheck/go.mod tools/staticcheck/go.sum
	@mkdir -p $(TOOLS)
	@cd tools/staticcheck && CGO_ENABLED=0 go build -o $(CURDIR)/$@ honnef.co/go/tools/cmd/staticcheck

$(TOOLS)/protogen: tools/protogen/go.mod tools/protogen/go.sum
	@mkdir -p $(TOOLS)
	@cd tools/protogen && CGO_ENABLED=0 go build -o $(CURDIR)/$(TOOLS)/ \
	  google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc \
	  github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-grpc-gateway \
	  github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto
	@touch $@
