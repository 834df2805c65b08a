# Builds libseatkeeper and the language packages that wrap it (see docs/integrate/sdks.md). The Makefile includes this file.

CLIENTS := bin/clients
# Packages are built from copies in this directory, so that version numbers and libraries stay out of the source tree.
STAGE := bin/clients-build
NOTICES := $(STAGE)/THIRD-PARTY.txt
NATIVE := $(shell go env GOHOSTOS)-$(shell go env GOHOSTARCH)

# names.* lists each platform's names in Python, Node, JNA and .NET.
names.linux-amd64 := manylinux_GLIBC_x86_64 linux-x64 linux-x86-64 linux-x64
names.linux-arm64 := manylinux_GLIBC_aarch64 linux-arm64 linux-aarch64 linux-arm64
names.windows-amd64 := win_amd64 win32-x64 win32-x86-64 win-x64
names.darwin-amd64 := macosx_12_0_x86_64 darwin-x64 darwin-x86-64 osx-x64
names.darwin-arm64 := macosx_12_0_arm64 darwin-arm64 darwin-aarch64 osx-arm64

include sdk/c/library.mk

PYTHON_TOOLS := $(CURDIR)/$(TOOLS)/python/bin
NODE_TOOLS := sdk/node/node_modules/.package-lock.json
MAVEN := mvn --batch-mode --quiet
DOTNET := $(or $(shell command -v dotnet),$(CURDIR)/$(TOOLS)/dotnet/lib/dotnet/dotnet)
# The tests also use .NET 10, which handles SIGTERM differently.
DOTNET_10 ?= $(CURDIR)/$(TOOLS)/dotnet10/lib/dotnet/dotnet
DOTNET_ENV := DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 \
  DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=true DOTNET_GENERATE_ASPNET_CERTIFICATE=false

# $(call stage,LANGUAGE,FILES) copies the files to a clean staging directory.
stage = rm -rf $(STAGE)/$1 && mkdir -p $(STAGE)/$1 && cp -R $(addprefix sdk/$1/,README.md $2) $(NOTICES) $(STAGE)/$1 && \
  chmod -R u=rwX,go=rX $(STAGE)/$1
# $(call bundle,COLUMN,DIR) copies each platform's library to DIR. A % in DIR is replaced with the platform's name
# from that column of names.*.
bundle = $(foreach p,$(CLIENT_PLATFORMS),to=$(subst %,$(word $1,$(names.$p)),$2); mkdir -p $$to; cp $(call library,$p) $$to;)

.PHONY: sdk sdk-python sdk-node sdk-java sdk-dotnet sdk-lint sdk-test sdk-test-installs wheels always
sdk: sdk-c sdk-python sdk-node sdk-java sdk-dotnet ## build the C/C++, Python, Node, Java and .NET packages into bin/clients (to build only one, use sdk-c, sdk-python, ...)

# The library for Windows contains the runtime of MinGW-w64 and its POSIX threads.
MINGW_NOTICE ?= $(wildcard /usr/share/doc/mingw-w64-common/copyright)

$(NOTICES): always
	@mkdir -p $(@D) && SYSTEMS='$(sort $(foreach p,$(CLIENT_PLATFORMS),$(call os,$p)))' \
	  NOTICE_FILES='$(if $(filter windows-%,$(CLIENT_PLATFORMS)),$(MINGW_NOTICE))' deploy/third-party.sh ./rpc/client > $@.new && mv $@.new $@

sdk-python: sdk-c $(PYTHON_TOOLS)/wheel
	@$(MAKE) --no-print-directory --assume-old=sdk-c wheels

# This target needs only a Python with flit_core and wheel. When pip installs from git, it passes its own.
WHEEL_PYTHON := $(PYTHON_TOOLS)/python
wheels: sdk-c
	@rm -f $(CLIENTS)/*.whl
	@$(MAKE) --no-print-directory -j1 $(CLIENT_PLATFORMS:%=wheel-%)

# The tag of a Linux wheel names the glibc of the sysroot. Without a sysroot, it names the newest version of glibc that the
# library uses.
wheel-%: always
	@$(call stage,python,src)
	@sed 's/"0.0.0"/"$(PYTHON_VERSION)"/' sdk/python/pyproject.toml > $(STAGE)/python/pyproject.toml
	@cp $(call library,$*) $(NOTICES) sdk/python/README.md $(STAGE)/python/src/seatkeeper
	@tag=$(firstword $(names.$*)); \
	  $(if $(filter linux-%,$*),minor=$$({ $(cross.$*)objdump -p $(call library,$*); echo $(if $(SYSROOT),GLIBC_$(GLIBC_VERSION)); } | grep -o 'GLIBC_2\.[0-9]*' | cut -d. -f2 | sort -n | tail -1); tag=$${tag/GLIBC/2_$$minor};) \
	  cd $(STAGE)/python && '$(WHEEL_PYTHON)' -m flit_core.wheel >/dev/null && \
	  '$(WHEEL_PYTHON)' -m wheel tags --remove --platform-tag $$tag dist/*.whl && mv dist/*.whl $(CURDIR)/$(CLIENTS)

# The addon links the static library, so no other copy of libseatkeeper in the process can replace it. Node unloads a
# worker's addons when the worker exits, which must not unload the Go runtime.
addon.linux := -s -Wl,-z,nodelete,--exclude-libs,ALL
addon.darwin := -undefined dynamic_lookup '-Wl,-exported_symbol,_napi_*' '-Wl,-exported_symbol,_node_api_*'
addon.windows := -s -static -Wl,--no-insert-timestamp
addon_sources = $(addprefix sdk/node/addon/,bindings.c environment.c $(if $(filter windows-%,$1),windows.c))
ADDON_FLAGS := -std=gnu11 -O2 -fPIC -fvisibility=hidden -Wall -Wextra -Isdk/c/include -isystem sdk/node/node_modules/node-api-headers/include

addon-%: library-% $(NODE_TOOLS)
	@$(call compiler,$*) $(ADDON_FLAGS) -shared $(addon.$(call os,$*)) -o $(STAGE)/$*/seatkeeper.node \
	  $(call addon_sources,$*) $(CLIENTS)/$*/lib/libseatkeeper.a $(libs.$(call os,$*))

sdk-node: $(CLIENT_PLATFORMS:%=addon-%)
	@$(call stage,node,example.mjs) && rm -f $(CLIENTS)/*.tgz
	@$(foreach p,$(CLIENT_PLATFORMS),to=$(STAGE)/node/native/$(word 2,$(names.$p)); mkdir -p $$to; cp $(STAGE)/$p/seatkeeper.node $$to;)
	@sed 's/"0.0.0"/"$(CLIENT_VERSION)"/' sdk/node/package.json > $(STAGE)/node/package.json
	@cd sdk/node && node_modules/.bin/tsc --outDir $(CURDIR)/$(STAGE)/node/dist
	@cd $(STAGE)/node && npm pack --loglevel error --pack-destination $(CURDIR)/$(CLIENTS)

# The sources are not named *.jar, because javac would compile them into every program whose class path is DIRECTORY/*.
sdk-java: sdk-c
	@$(call stage,java,src) && rm -f $(CLIENTS)/*.{jar,zip}
	@$(call bundle,3,$(STAGE)/java/src/main/resources/%) cp $(NOTICES) sdk/java/README.md $(STAGE)/java/src/main/resources
	@sed 's/>0.0.0</>$(CLIENT_VERSION)</' sdk/java/pom.xml > $(STAGE)/java/pom.xml
	@cd $(STAGE)/java && $(MAVEN) -Dproject.build.outputTimestamp=$(SOURCE_DATE_EPOCH) compile jar:jar jar:jar@sources dependency:copy-dependencies
	@mv $(STAGE)/java/target/*-sources.jar $(CLIENTS)/seatkeeper-$(CLIENT_VERSION)-java-sources.zip
	@cp $(STAGE)/java/target/{,dependency/}*.jar $(CLIENTS) && ls $(CLIENTS)/*.{jar,zip}

sdk-dotnet: sdk-c $(DOTNET)
	@$(call stage,dotnet,src Directory.Build.props) && rm -f $(CLIENTS)/*.nupkg
	@$(call bundle,4,$(STAGE)/dotnet/runtimes/%/native)
	@$(DOTNET_ENV) $(DOTNET) pack $(STAGE)/dotnet/src --disable-build-servers -v quiet -p:Version=$(CLIENT_VERSION) \
	  -p:PathMap=$(CURDIR)=. -o $(CLIENTS) && ls $(CLIENTS)/*.nupkg

# TypeScript, Java and C# are type-checked and analyzed by their compilers, as part of "make sdk".
sdk-lint: sdk-c-lint $(PYTHON_TOOLS)/wheel $(NODE_TOOLS) $(DOTNET) $(TOOLS)/staticcheck ## check the formatting, lint rules and types of the non-Go SDKs
	@for module in c conformance; do (cd sdk/$$module; go vet ./...; $(CURDIR)/$(TOOLS)/staticcheck ./...); done
	@shellcheck sdk/build-from-source.sh sdk/c/check-runtime.sh sdk/conformance/*.sh
	@cd sdk/python && $(PYTHON_TOOLS)/ruff format --no-cache --check && $(PYTHON_TOOLS)/ruff check --no-cache && \
	  $(PYTHON_TOOLS)/mypy --cache-dir $(CURDIR)/$(STAGE)/mypy
	@$(foreach p,$(AVAILABLE_PLATFORMS),$(call compiler,$p) $(ADDON_FLAGS) -Werror -fsyntax-only $(call addon_sources,$p);)
	@cd sdk/node && npm run --silent lint
	@cd sdk/java && $(MAVEN) fmt:check
	@$(DOTNET_ENV) $(DOTNET) format whitespace sdk/dotnet --folder --verify-no-changes

# Verbose output includes the measurements and the skipped platforms. Without it, a failure is easier to find.
SDK_TEST_FLAGS ?= -v

sdk-test: build sdk $(DOTNET_10) $(addprefix archive-,$(filter windows-%,$(CLIENT_PLATFORMS))) ## install each SDK package and run the conformance suite against a three-node cluster (Linux)
	@cd sdk/conformance && $(DOTNET_ENV) PATH="$$PATH:$(dir $(DOTNET))" go test -vet=off -count=1 -timeout 20m -parallel 4 . -platforms '$(CLIENT_PLATFORMS)' \
	  -dotnet10 '$(dir $(DOTNET_10))' $(SDK_TEST_FLAGS)

sdk-test-installs: build sdk-python ## install the Python and Node SDKs from the last git commit, and build a program with PyInstaller (Linux)
	@cd sdk/conformance && go test -count=1 -timeout 30m -run 'TestSDKInstallsWithPipNpmAndPyInstaller|TestExampleProgramsOfTheVendorGuideBuildAndRun' -v . -repository 'file://$(CURDIR)'

$(PYTHON_TOOLS)/wheel: sdk/python/requirements-dev.txt
	@python3 -m venv $(TOOLS)/python && $(PYTHON_TOOLS)/pip install --quiet --disable-pip-version-check -r $< && touch $@

$(NODE_TOOLS): sdk/node/package-lock.json
	@cd sdk/node && npm ci --global=false --include=dev --ignore-scripts --no-audit --no-fund --loglevel error

# Debian does not package the .NET SDK, so install it from conda-forge.
$(CURDIR)/$(TOOLS)/dotnet/lib/dotnet/dotnet:
	@command -v micromamba >/dev/null || { echo 'dotnet is missing: install the .NET 8 SDK, or install micromamba so that make can download the SDK' >&2; exit 1; }
	@micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS)/dotnet --channel conda-forge dotnet-sdk=8

$(CURDIR)/$(TOOLS)/dotnet10/lib/dotnet/dotnet:
	@command -v micromamba >/dev/null || { echo 'the .NET 10 runtime is missing: set DOTNET_10 to its dotnet command, or install micromamba so that make can download it' >&2; exit 1; }
	@micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS)/dotnet10 --channel conda-forge dotnet-runtime=10
