# Builds libseatkeeper for C and C++. sdk/sdk.mk includes this file.

# cross.* is the prefix of each platform's cross compiler.
cross.linux-amd64 := x86_64-linux-gnu-
cross.linux-arm64 := aarch64-linux-gnu-
cross.windows-amd64 := x86_64-w64-mingw32-
cross.$(NATIVE) :=

# By default, build for this machine and for every platform whose cross compiler is installed.
AVAILABLE_PLATFORMS := $(sort $(NATIVE) $(foreach p,linux-amd64 linux-arm64 windows-amd64,$(if $(shell command -v $(cross.$p)gcc),$p)))
CLIENT_PLATFORMS ?= $(AVAILABLE_PLATFORMS)

# The Linux libraries are built against the headers and libraries of this glibc, so that they load on RHEL 8. They are
# installed from conda-forge into SYSROOT. Run "make SYSROOT=" to use the build machine's glibc instead.
GLIBC_VERSION := 2.28
SYSROOT := $(CURDIR)/$(TOOLS)/sysroot
conda.linux-amd64 := sysroot_linux-64 x86_64
conda.linux-arm64 := sysroot_linux-aarch64 aarch64
sysroot = $(and $(SYSROOT),$(conda.$1),$(SYSROOT)/$1/$(lastword $(conda.$1))-conda-linux-gnu/sysroot)
sysroot_flags = $(if $1,--sysroot=$1 -B$1/usr/lib64 -L$1/usr/lib64 -L$1/lib64)

# Change the number if a program that was built against an earlier release would no longer work.
SONAME := libseatkeeper.so.1
suffix.linux := so
suffix.darwin := dylib
suffix.windows := dll
libs.linux := -lpthread -ldl
libs.darwin := -lresolv -framework CoreFoundation -framework Security
libs.windows := -lpthread
# With -Bsymbolic, the library's functions call each other even if another copy was loaded first.
shared.linux := -s -Wl,-soname,$(SONAME),-z,nodelete,-z,defs,-z,now,-Bsymbolic
shared.darwin := -Wl,-install_name,@rpath/libseatkeeper.dylib '-Wl,-exported_symbol,_seatkeeper_*'
shared.windows := -s -static -Wl,--no-insert-timestamp,--out-implib,libseatkeeper.dll.a
sources.linux := posix.c signals.c threads.c linux_memory.c linux_runtime.c linux_watcher.c
sources.darwin := posix.c signals.c threads.c
sources.windows := windows.c
# The Go runtime's calls to these functions go to seatkeeper_go_NAME in sdk/c/src instead.
redirected.linux := mmap pthread_create pthread_attr_getstacksize sigaction setenv unsetenv res_search
redirected.windows := SetErrorMode SetProcessPriorityBoost WerSetFlags
# Preemption would suspend threads and change their context, which can crash the host. On Linux, src/linux_runtime.c turns it off.
runtime_flags.windows := -X=runtime.godebugDefault=asyncpreemptoff=1
# On Linux, the library depends on internals of the Go runtime. Add a version after "make sdk-test" has passed with it.
TESTED_GO := go1.26

os = $(firstword $(subst -, ,$1))
arch = $(lastword $(subst -, ,$1))
# $(call compiler,PLATFORM) is the command that compiles and links for a platform. It works once library-PLATFORM or
# sysroot-PLATFORM has been made.
compiler = $(strip $(if $(cross.$1),$(cross.$1)gcc,$(CC)) $(call sysroot_flags,$(call sysroot,$1)))
library = $(CLIENTS)/$1/lib/libseatkeeper.$(suffix.$(call os,$1))
c_sources = $(addprefix $(CURDIR)/sdk/c/src/,seatkeeper.c $(sources.$(call os,$1)))
C_FLAGS = -std=gnu11 -D_GNU_SOURCE -O2 -fPIC -Wall -Wextra -DSEATKEEPER_VERSION='"$(VERSION)"'
API_FUNCTIONS = $(shell grep ^SEATKEEPER_API sdk/c/include/seatkeeper.h | grep -o 'seatkeeper_[a-z_]*[^a-z_ ]' | tr -cd 'a-z_\n')

# $(call objects,PLATFORM,FLAGS) compiles the C part in the current directory. On Linux, it combines the result and the Go
# part into one object in which only the API is global. A plug-in therefore neither exports the Go runtime nor calls the
# runtime of another library, whatever flags it is linked with.
objects = rm -f *.o && $(call compiler,$1) $(C_FLAGS) $2 -c $(call c_sources,$1) $(if $(filter linux-%,$1), \
  && $(cross.$1)ld -r -d -o combined *.o --whole-archive core.a && rm *.o \
  && $(cross.$1)objcopy $(API_FUNCTIONS:%=--keep-global-symbol %) combined libseatkeeper.o)

.PHONY: sdk-c sdk-c-lint
sdk-c: $(CLIENT_PLATFORMS:%=library-%)

sysroot-%: always
	@[ -z '$(call sysroot,$*)' ] || [ -e $(SYSROOT)/$*/glibc-$(GLIBC_VERSION) ] || { \
	  command -v micromamba >/dev/null || { echo 'micromamba is missing: install it to build for glibc $(GLIBC_VERSION), or run make with SYSROOT= to build for the glibc of this machine' >&2; exit 1; }; \
	  micromamba create --quiet --yes --prefix $(SYSROOT)/$* --channel conda-forge $(firstword $(conda.$*))=$(GLIBC_VERSION) && \
	  touch $(SYSROOT)/$*/glibc-$(GLIBC_VERSION); }

# $(call adapt.OS,PLATFORM) turns go.a in the current directory into core.a. The debug information is removed, because it names
# directories of the build machine.
adapt = $(cross.$1)objcopy --strip-debug --enable-deterministic-archives \
  $(foreach f,$(redirected.$(call os,$1)),--redefine-sym $f=seatkeeper_go_$f)
adapt.darwin = cp go.a core.a
adapt.windows = $(adapt) go.a core.a
# On Linux, remove the Go runtime's constructor, because the library starts the runtime itself. See src/linux_runtime.c.
# Older versions of glibc name res_search with two underscores.
adapt.linux = $(cross.$1)objcopy --redefine-sym __res_search=res_search go.a && \
  NM=$(cross.$1)nm $(CURDIR)/sdk/c/check-runtime.sh go.a $(call arch,$1) '$(TESTED_GO)' $(redirected.linux) && \
  $(adapt) --remove-section .init_array \
  --redefine-sym runtime.sigtable=seatkeeper_core_signals --globalize-symbol seatkeeper_core_signals \
  --redefine-sym _rt0_$(call arch,$1)_linux_lib=seatkeeper_core_start --globalize-symbol seatkeeper_core_start go.a core.a

# Go's build id is left empty, because it depends on the path of the sysroot. The tag grpcnotrace removes an import of
# text/template, whose use of reflection makes the linker keep all exported methods. No client applies a log entry.
core-%: sysroot-% always
	@cd sdk/c && CGO_ENABLED=1 GOOS=$(call os,$*) GOARCH=$(call arch,$*) $(if $(cross.$*)$(call sysroot,$*),CC='$(call compiler,$*)') \
	  go build -tags=grpcnotrace -buildmode=c-archive -buildvcs=false -ldflags='-w -buildid= $(runtime_flags.$(call os,$*))' -o $(CURDIR)/$(STAGE)/$*/go.a ./core
	@if grep -qaF 'lease.(*Ledger).Apply' $(STAGE)/$*/go.a; then \
	  echo 'the library contains the ledger: an import calls methods by reflection, so the linker removes no dead code' >&2; exit 1; fi
	@cd $(STAGE)/$* && $(call adapt.$(call os,$*),$*)

# On Linux, libseatkeeper.so is a link to the versioned file. Linkers use it, and so do programs from earlier releases.
# On Windows, seatkeeper.lib is the import library under the name that MSVC expects.
library-%: core-% $(NOTICES)
	@rm -rf $(CLIENTS)/$* && mkdir -p $(CLIENTS)/$*/{include,lib/pkgconfig,lib/cmake/Seatkeeper}
	@cp sdk/{c,cpp}/include/* $(CLIENTS)/$*/include
	@cp sdk/c/{README.md,example.c} sdk/cpp/example.cpp $(NOTICES) $(CLIENTS)/$*
	@$(if $(filter linux-%,$*),cp sdk/c/seatkeeper.supp $(CLIENTS)/$*)
	@for file in pkgconfig/seatkeeper.pc cmake/Seatkeeper/SeatkeeperConfig{,Version}.cmake; do \
	  sed 's/@VERSION@/$(CLIENT_VERSION)/; s/@LIBS@/$(libs.$(call os,$*))/' sdk/c/$${file##*/}.in > $(CLIENTS)/$*/lib/$$file; done
	@$(if $(filter linux-%,$*),,cp $(STAGE)/$*/core.a $(CLIENTS)/$*/lib/libseatkeeper.a)
	@cd $(STAGE)/$* && $(call objects,$*) && $(cross.$*)ar rcs$(if $(filter darwin-%,$*),,D) $(CURDIR)/$(CLIENTS)/$*/lib/libseatkeeper.a *.o
	@cd $(STAGE)/$* && $(call objects,$*,-DSEATKEEPER_SHARED)
	@$(if $(filter windows-%,$*),sed 's/@VERSION@/$(VERSION)/; s/@NUMBERS@/$(VERSION_NUMBERS)/' sdk/c/version.rc.in | \
	  $(cross.$*)windres --input-format rc --output $(STAGE)/$*/version.o)
	@cd $(CLIENTS)/$*/lib && $(call compiler,$*) -shared $(shared.$(call os,$*)) -o $(notdir $(call library,$*)) \
	  $(CURDIR)/$(STAGE)/$*/*.o $(if $(filter linux-%,$*),,$(CURDIR)/$(STAGE)/$*/core.a) $(libs.$(call os,$*))
	@$(if $(filter linux-%,$*),cd $(CLIENTS)/$*/lib && mv libseatkeeper.so $(SONAME) && ln -s $(SONAME) libseatkeeper.so)
	@$(if $(filter windows-%,$*),cd $(CLIENTS)/$*/lib && cp libseatkeeper.dll.a seatkeeper.lib && \
	  printf '%s\r\n' 'LIBRARY libseatkeeper.dll' EXPORTS $(API_FUNCTIONS) > seatkeeper.def)
	@echo $(CLIENTS)/$*

sdk-c-lint: $(AVAILABLE_PLATFORMS:%=sysroot-%)
	@clang-format --dry-run --Werror $$(git ls-files -co --exclude-standard 'sdk/*.[ch]' 'sdk/*.[ch]pp')
	@cppcheck --quiet --error-exitcode=1 --enable=warning,performance,portability -D__linux__ -Isdk/{c,cpp}/include sdk/{c,cpp}
	@$(foreach p,$(AVAILABLE_PLATFORMS),$(call compiler,$p) $(C_FLAGS) -Werror -fsyntax-only $(call c_sources,$p);)
