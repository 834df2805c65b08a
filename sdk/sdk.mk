# Builds libseatkeeper and the language packages that wrap it (see docs/sdks.md). The Makefile includes this file.

CLIENTS := bin/clients
# Packages are built from copies in this directory, so that version numbers and libraries stay out of the source tree.
STAGE := bin/clients-build
NOTICES := $(STAGE)/THIRD-PARTY.txt
NATIVE := $(shell go env GOHOSTOS)-$(shell go env GOHOSTARCH)

# For each platform, cross.* is the prefix of its cross compiler, and names.* lists the platform's names in Python,
# Node, JNA and .NET.
cross.linux-amd64 := x86_64-linux-gnu-
cross.linux-arm64 := aarch64-linux-gnu-
cross.windows-amd64 := x86_64-w64-mingw32-
cross.$(NATIVE) :=
names.linux-amd64 := manylinux_GLIBC_x86_64 linux-x64 linux-x86-64 linux-x64
names.linux-arm64 := manylinux_GLIBC_aarch64 linux-arm64 linux-aarch64 linux-arm64
names.windows-amd64 := win_amd64 win32-x64 win32-x86-64 win-x64
names.darwin-amd64 := macosx_12_0_x86_64 darwin-x64 darwin-x86-64 osx-x64
names.darwin-arm64 := macosx_12_0_arm64 darwin-arm64 darwin-aarch64 osx-arm64

# By default, build for this machine and for every platform whose cross compiler is installed.
CLIENT_PLATFORMS ?= $(sort $(NATIVE) $(foreach p,linux-amd64 linux-arm64 windows-amd64,$(if $(shell command -v $(cross.$p)gcc),$p)))

suffix.linux := so
suffix.darwin := dylib
suffix.windows := dll
libs.linux := -lpthread -lresolv
libs.darwin := -lresolv -framework CoreFoundation -framework Security
libs.windows := -lpthread
# Go's threads cannot be stopped, so the library is never unloaded. Go's symbols are hidden, so that
# the same process can load another library that is written in Go.
shared.linux := -s -Wl,-soname,libseatkeeper.so,-z,nodelete,-z,defs,-z,now,--exclude-libs,ALL
shared.darwin := -Wl,-install_name,@rpath/libseatkeeper.dylib '-Wl,-exported_symbol,_seatkeeper_*'
shared.windows := -s -static -DSEATKEEPER_DLL -Wl,--out-implib,libseatkeeper.dll.a

os = $(firstword $(subst -, ,$1))
arch = $(lastword $(subst -, ,$1))
compiler = $(if $(cross.$1),$(cross.$1)gcc,$(CC))
library = $(CLIENTS)/$1/lib/libseatkeeper.$(suffix.$(call os,$1))
c_sources = $(addprefix $(CURDIR)/sdk/c/src/,seatkeeper.c $(if $(filter windows-%,$1),windows.c,posix.c))
C_FLAGS = -std=gnu11 -O2 -fPIC -Wall -Wextra -DSEATKEEPER_VERSION='"$(VERSION)"'
# Prefix the commit hash with "g", because an all-digit hash with a leading 0 is not valid in a semantic version.
# Python writes the version 1.2.3-x as 1.2.3+x.
CLIENT_VERSION = $(subst -git.,-g,$(PACKAGE_VERSION))
PYTHON_VERSION = $(shell echo $(CLIENT_VERSION) | sed 's/-/+/; s/-/./g')

PYTHON_TOOLS := $(CURDIR)/$(TOOLS)/python/bin
NODE_TOOLS := sdk/node/node_modules/.package-lock.json
MAVEN := mvn --batch-mode --quiet
DOTNET := $(or $(shell command -v dotnet),$(CURDIR)/$(TOOLS)/dotnet/lib/dotnet/dotnet)
DOTNET_ENV := DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 \
  DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=true DOTNET_GENERATE_ASPNET_CERTIFICATE=false

# $(call stage,LANGUAGE,FILES) copies the files to a clean staging directory.
stage = rm -rf $(STAGE)/$1 && mkdir -p $(STAGE)/$1 && cp -R $(addprefix sdk/$1/,README.md $2) $(NOTICES) $(STAGE)/$1
# $(call bundle,COLUMN,DIR) copies each platform's library to DIR. A % in DIR is replaced with the platform's name
# from that column of names.*.
bundle = $(foreach p,$(CLIENT_PLATFORMS),to=$(subst %,$(word $1,$(names.$p)),$2); mkdir -p $$to; cp $(call library,$p) $$to;)

.PHONY: sdk sdk-c sdk-python sdk-node sdk-java sdk-dotnet sdk-lint sdk-test always
sdk: sdk-c sdk-python sdk-node sdk-java sdk-dotnet ## build the C/C++, Python, Node, Java and .NET packages into bin/clients (to build only one, use sdk-c, sdk-python, ...)

sdk-c: $(CLIENT_PLATFORMS:%=library-%)

# On Linux, remove the Go runtime's constructor, because the library starts the runtime itself. See c/src/posix.c.
core-%: always
	@cd sdk/c && CGO_ENABLED=1 GOOS=$(call os,$*) GOARCH=$(call arch,$*) $(if $(cross.$*),CC=$(call compiler,$*)) \
	  go build -buildmode=c-archive -buildvcs=false -ldflags=-w -o $(CURDIR)/$(STAGE)/$*/go.a ./core
	@cd $(STAGE)/$* && $(if $(filter linux-%,$*),$(cross.$*)objcopy --remove-section .init_array \
	  --redefine-sym _rt0_$(call arch,$*)_linux_lib=seatkeeper_core_start --globalize-symbol seatkeeper_core_start,cp) go.a core.a

$(NOTICES): go.mod
	@mkdir -p $(@D) && deploy/third-party.sh ./rpc/client > $@.new && mv $@.new $@

library-%: core-% $(NOTICES)
	@rm -rf $(CLIENTS)/$* && mkdir -p $(CLIENTS)/$*/{include,lib/pkgconfig,lib/cmake/Seatkeeper}
	@cp sdk/{c,cpp}/include/* $(CLIENTS)/$*/include
	@cp sdk/c/{README.md,example.c} sdk/cpp/example.cpp $(NOTICES) $(CLIENTS)/$*
	@cp sdk/c/SeatkeeperConfig.cmake $(CLIENTS)/$*/lib/cmake/Seatkeeper
	@sed 's/@VERSION@/$(CLIENT_VERSION)/; s/@LIBS@/$(libs.$(call os,$*))/' sdk/c/seatkeeper.pc.in > $(CLIENTS)/$*/lib/pkgconfig/seatkeeper.pc
	@cp $(STAGE)/$*/core.a $(CLIENTS)/$*/lib/libseatkeeper.a
	@cd $(CLIENTS)/$*/lib && \
	  $(call compiler,$*) $(C_FLAGS) -shared $(shared.$(call os,$*)) -o $(notdir $(call library,$*)) $(call c_sources,$*) libseatkeeper.a $(libs.$(call os,$*)) && \
	  $(call compiler,$*) $(C_FLAGS) -c $(call c_sources,$*) && $(cross.$*)ar rs libseatkeeper.a *.o && rm *.o
	@echo $(CLIENTS)/$*

sdk-python: sdk-c $(PYTHON_TOOLS)/wheel
	@rm -f $(CLIENTS)/*.whl
	@$(MAKE) --no-print-directory -j1 $(CLIENT_PLATFORMS:%=wheel-%)

# The tag of a Linux wheel names the newest version of glibc that the library uses.
wheel-%: always
	@$(call stage,python,src)
	@sed 's/"0.0.0"/"$(PYTHON_VERSION)"/' sdk/python/pyproject.toml > $(STAGE)/python/pyproject.toml
	@cp $(call library,$*) $(NOTICES) $(STAGE)/python/src/seatkeeper
	@tag=$(firstword $(names.$*)); \
	  $(if $(filter linux-%,$*),minor=$$($(cross.$*)objdump -p $(call library,$*) | grep -o 'GLIBC_2\.[0-9]*' | cut -d. -f2 | sort -n | tail -1); tag=$${tag/GLIBC/2_$$minor};) \
	  cd $(STAGE)/python && $(PYTHON_TOOLS)/python -m flit_core.wheel >/dev/null && \
	  $(PYTHON_TOOLS)/wheel tags --remove --platform-tag $$tag dist/*.whl && mv dist/*.whl $(CURDIR)/$(CLIENTS)

sdk-node: sdk-c $(NODE_TOOLS)
	@$(call stage,node,example.mjs) && rm -f $(CLIENTS)/*.tgz
	@$(call bundle,2,$(STAGE)/node/native/%)
	@sed 's/"0.0.0"/"$(CLIENT_VERSION)"/' sdk/node/package.json > $(STAGE)/node/package.json
	@cd sdk/node && node_modules/.bin/tsc --outDir $(CURDIR)/$(STAGE)/node/dist
	@cd $(STAGE)/node && npm pack --loglevel error --pack-destination $(CURDIR)/$(CLIENTS)

sdk-java: sdk-c
	@$(call stage,java,src) && rm -f $(CLIENTS)/*.jar
	@$(call bundle,3,$(STAGE)/java/src/main/resources/%) cp $(NOTICES) $(STAGE)/java/src/main/resources
	@sed 's/>0.0.0</>$(CLIENT_VERSION)</' sdk/java/pom.xml > $(STAGE)/java/pom.xml
	@cd $(STAGE)/java && $(MAVEN) compile jar:jar dependency:copy-dependencies
	@cp $(STAGE)/java/target/{,dependency/}*.jar $(CLIENTS) && ls $(CLIENTS)/*.jar

sdk-dotnet: sdk-c $(DOTNET)
	@$(call stage,dotnet,src Directory.Build.props) && rm -f $(CLIENTS)/*.nupkg
	@$(call bundle,4,$(STAGE)/dotnet/runtimes/%/native)
	@$(DOTNET_ENV) $(DOTNET) pack $(STAGE)/dotnet/src --disable-build-servers -v quiet -p:Version=$(CLIENT_VERSION) -o $(CLIENTS) && ls $(CLIENTS)/*.nupkg

# TypeScript, Java and C# are type-checked and analyzed by their compilers, as part of "make sdk".
sdk-lint: $(PYTHON_TOOLS)/wheel $(NODE_TOOLS) $(DOTNET) $(TOOLS)/staticcheck ## check the formatting, lint rules and types of the non-Go SDKs
	@clang-format --dry-run --Werror $$(git ls-files -co --exclude-standard 'sdk/*.[ch]' 'sdk/*.[ch]pp')
	@cppcheck --quiet --error-exitcode=1 --enable=warning,performance,portability -D__linux__ -Isdk/{c,cpp}/include sdk/{c,cpp}
	@$(foreach p,$(CLIENT_PLATFORMS),$(call compiler,$p) $(C_FLAGS) -Werror -fsyntax-only $(call c_sources,$p);)
	@for module in c conformance; do (cd sdk/$$module; go vet ./...; $(CURDIR)/$(TOOLS)/staticcheck ./...); done
	@shellcheck sdk/conformance/install.sh
	@cd sdk/python && $(PYTHON_TOOLS)/ruff format --no-cache --check && $(PYTHON_TOOLS)/ruff check --no-cache && \
	  $(PYTHON_TOOLS)/mypy --cache-dir $(CURDIR)/$(STAGE)/mypy
	@cd sdk/node && npm run --silent lint
	@cd sdk/java && $(MAVEN) fmt:check
	@$(DOTNET_ENV) $(DOTNET) format whitespace sdk/dotnet --folder --verify-no-changes

sdk-test: build sdk ## install each SDK package and run the conformance suite against a three-node cluster (Linux)
	@cd sdk/conformance && $(DOTNET_ENV) PATH="$$PATH:$(dir $(DOTNET))" go test -count=1 -timeout 20m -parallel 4 -v . -platforms '$(CLIENT_PLATFORMS)'

# Aliases for the former target names.
.PHONY: clients clients-c clients-python clients-node clients-java clients-dotnet clients-lint clients-test
clients: sdk
clients-c clients-python clients-node clients-java clients-dotnet clients-lint clients-test: clients-%: sdk-%

$(PYTHON_TOOLS)/wheel: sdk/python/requirements-dev.txt
	@python3 -m venv $(TOOLS)/python && $(PYTHON_TOOLS)/pip install --quiet --disable-pip-version-check -r $< && touch $@

$(NODE_TOOLS): sdk/node/package-lock.json
	@cd sdk/node && npm ci --ignore-scripts --no-audit --no-fund --loglevel error

# Debian does not package the .NET SDK, so install it from conda-forge.
$(CURDIR)/$(TOOLS)/dotnet/lib/dotnet/dotnet:
	@command -v micromamba >/dev/null || { echo 'dotnet is missing: install the .NET 8 SDK, or install micromamba so that make can download the SDK' >&2; exit 1; }
	@micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS)/dotnet --channel conda-forge dotnet-sdk=8
