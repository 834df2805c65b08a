# Builds a release: one directory with everything that a site or a vendor installs. The Makefile includes this file.

RELEASE := bin/release
ARCHIVES := bin/archives
RELEASE_STAGE := bin/release-build
# The platforms of the SDKs in a release. The library for macOS can be built only on a Mac.
RELEASE_CLIENT_PLATFORMS ?= linux-amd64 linux-arm64 windows-amd64

SYFT_VERSION := 1.44.0
SYFT := $(TOOLS)/syft-$(SYFT_VERSION)/bin/syft

archive_suffix = $(if $(filter windows-%,$1),zip,tar.gz)
# $(call restage,NAME) empties a staging directory, and sets $stage to its path.
restage = stage=$(RELEASE_STAGE)/$1 && rm -rf $$stage && mkdir -p $$stage

# The name of a target such as archive-windows-amd64 ends in its platform.
archive-%: always
	@$(call restage,cli-$*) && name=seatkeeper-$(VERSION)-$* && mkdir -p $(ARCHIVES) && rm -f $(ARCHIVES)/*-$*.* && \
	  export CGO_ENABLED=0 GOOS=$(call os,$*) GOARCH=$(call arch,$*) && \
	  go build -ldflags '$(LDFLAGS)' -o $$stage/$$name/ ./cmd/seatkeeper && \
	  deploy/third-party.sh ./cmd/seatkeeper > $$stage/$$name/THIRD-PARTY.txt && \
	  deploy/stage-manual.sh docs $$stage/$$name/manual && \
	  deploy/pack.sh $$stage $(ARCHIVES)/$$name.$(call archive_suffix,$*)

# The umask is fixed, because npm and Maven store the modes of the files that they pack.
.PHONY: release release-requirements release-check
release: pinned-go release-requirements $(SYFT) ## build everything that a vendor hands out into bin/release; VERSION=v1.2.3 sets its version (Linux; needs the tools of "make sdk" and its cross compilers)
	@rm -rf $(RELEASE) $(ARCHIVES)
	@umask 022 && $(MAKE) --no-print-directory CLIENT_PLATFORMS='$(RELEASE_CLIENT_PLATFORMS)' packages image sdk $(subst /,-,$(PLATFORMS:%=archive-%))
	@$(call restage,release) && cp $(ARCHIVES)/* bin/packages/*.{deb,rpm} $(CLIENTS)/*.{whl,tgz,jar,zip,nupkg} $$stage
	@$(foreach a,$(ARCHITECTURES),cp bin/image/seatkeeper-$(VERSION)-linux-$a.tar $(RELEASE_STAGE)/release/seatkeeper-image-$(VERSION)-linux-$a.tar;)
	@$(foreach p,$(RELEASE_CLIENT_PLATFORMS),$(call restage,c); cp -a $(CLIENTS)/$p $$stage/libseatkeeper-$(VERSION)-$p; \
	  deploy/pack.sh $$stage $(RELEASE_STAGE)/release/libseatkeeper-$(VERSION)-$p.$(call archive_suffix,$p);)
	@deploy/repack-nupkg.sh $(RELEASE_STAGE)/release/*.nupkg
	@$(call restage,chart) && cp -R deploy/helm/seatkeeper $$stage && \
	  sed -i '/^#/d; s/^version:.*/version: $(CLIENT_VERSION)/; s/^appVersion:.*/appVersion: "$(VERSION)"/' $$stage/seatkeeper/Chart.yaml && \
	  deploy/pack.sh $$stage $(RELEASE_STAGE)/release/seatkeeper-chart-$(CLIENT_VERSION).tgz
	@$(call restage,compose) && mkdir $$stage/compose && cp deploy/compose/*.yaml $$stage/compose && \
	  deploy/pack.sh $$stage $(RELEASE_STAGE)/release/seatkeeper-compose-$(VERSION).tar.gz
	@CGO_ENABLED=0 SYSTEMS='$(sort $(foreach p,$(subst /,-,$(PLATFORMS)),$(call os,$p)))' NOTICE_FILES='$(MINGW_NOTICE)' \
	  deploy/third-party.sh ./cmd/seatkeeper ./rpc/client > $(RELEASE_STAGE)/release/THIRD-PARTY.txt
	@deploy/sbom.sh $(SYFT) $(VERSION) $(foreach p,$(subst /,-,$(PLATFORMS)),$(RELEASE_STAGE)/cli-$p/*/seatkeeper*) \
	  $(foreach p,$(RELEASE_CLIENT_PLATFORMS),$(call library,$p)) $(CLIENTS)/*.jar > $(RELEASE_STAGE)/release/seatkeeper-$(VERSION).cdx.json
	@cp docs/deploy/release-files.md $(RELEASE_STAGE)/release/README.md
	@cd $(RELEASE_STAGE)/release && export LC_ALL=C && sha256sum -- * > ../SHA256SUMS && mv ../SHA256SUMS . && chmod 0755 . && chmod 0644 ./*
	@mv $(RELEASE_STAGE)/release $(RELEASE) && ls $(RELEASE)/*

# A release must not lack a platform or a notice only because the build machine does.
release-requirements:
	@echo 'building $(VERSION), whose packages have the version $(PACKAGE_VERSION)'
	@for program in $(foreach p,$(RELEASE_CLIENT_PLATFORMS),$(cross.$p)gcc) python3 npm mvn micromamba; do command -v $$program >/dev/null || \
	  { echo "$$program is missing: install the packages that contributing/development.md lists for a release" >&2; exit 1; }; done
	@$(if $(filter windows-%,$(RELEASE_CLIENT_PLATFORMS)),$(if $(MINGW_NOTICE),, \
	  echo 'the license of the MinGW-w64 runtime is missing: set MINGW_NOTICE to its file' >&2; exit 1))

# The second build has another time zone and umask, on which no file may depend.
release-check: release $(ROOT:0=bin/pythonroot.tar) ## check that the release is reproducible, and install a cluster from it on a minimal Debian (needs root and debootstrap)
	@cp $(RELEASE)/SHA256SUMS bin/release.sha256
	@umask 027 && TZ=Pacific/Auckland $(MAKE) --no-print-directory release >/dev/null
	@diff bin/release.sha256 $(RELEASE)/SHA256SUMS && echo "the release is reproducible"
	@$(if $(ROOT),,echo 'SKIPPING the installation test, because it needs root';) \
	SEATKEEPER_CLEAN_ROOT=$(ROOT:0=$(CURDIR)/bin/pythonroot.tar) CGO_ENABLED=0 go test -vet=off -count=1 -timeout 10m -v -run '^TestRelease' ./deploy -release '$(VERSION)' \
	  -release-packages '$(PACKAGE_VERSION)' -release-python '$(PYTHON_VERSION)'

bin/pythonroot.tar: deploy/cleanroot.sh
	@deploy/cleanroot.sh make $@ python3,python3-venv

$(SYFT):
	@micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS)/syft-$(SYFT_VERSION) --channel conda-forge syft=$(SYFT_VERSION)
