package conformance_test

import (
	"debug/elf"
	"path/filepath"
	"strings"
	"syscall"
)

func pluginExportsOnlyItsOwn(m *machine) {
	file, err := elf.Open(filepath.Join(m.folder, "a.so"))
	must(m.t, err)
	defer file.Close()
	symbols, err := file.DynamicSymbols()
	must(m.t, err)
	var foreign []string
	for _, s := range symbols {
		if s.Section != elf.SHN_UNDEF && s.Name != "" && !strings.HasPrefix(s.Name, "plugin_") {
			foreign = append(foreign, s.Name)
		}
	}
	if len(foreign) > 0 {
		m.t.Errorf("the plug-in exports %d other symbols: %v", len(foreign), foreign)
	}
}

func pluginIsUnloaded(m *machine) {
	host := m.startHost(m.program("loader"))
	host.do("local ./a.so")
	host.expect("unload ./a.so", "unloaded") // the plug-in can be unloaded, because it has started no threads yet
	for range 2 {
		host.do("local ./a.so", "start ./a.so", "stop ./a.so")
		host.expect("unload ./a.so", "pinned")
	}
	host.do("local ./b.so", "start ./b.so")
	host.expect("unload ./b.so", "pinned")
	host.exit() // exiting releases the seat that the plug-in b.so still holds
}

func pluginRunsNextToGo(m *machine) {
	for _, order := range [][]string{{"./go.so", "./a.so"}, {"./a.so", "./go.so"}} {
		host := m.startHost(m.program("loader"))
		for _, plugin := range order {
			host.do("global "+plugin, "start "+plugin)
		}
		host.do("start ./go.so")
		host.expect("valid ./a.so", "true")
		host.exit()
	}
}

// Each plug-in contains its own copy of the library. If the plug-in b.so wrongly called the copy in a.so, b.so would start no
// threads and could therefore be unloaded.
func pluginCallsItsOwnCopy(m *machine) {
	host := m.startHost(m.program("loader"))
	host.do("global ./a.so", "start ./a.so", "local ./b.so", "start ./b.so", "stop ./b.so")
	host.expect("unload ./b.so", "pinned")
	host.expect("valid ./a.so", "true")
	host.exit()
}

func cppPluginsStayApart(m *machine) {
	for _, order := range [][2]string{{"./libcppO0.so", "./libcppO2.so"}, {"./libcppO2.so", "./libcppO0.so"}} {
		first, second := order[0], order[1]
		host := m.startHost(m.program("loader"))
		host.do("global "+first, "start "+first, "local "+second, "start "+second)
		host.expect("valid "+second, "true")
		host.do("stop " + second)
		m.awaitLeases(1)
		host.expect("valid "+first, "true")
		host.expect("unload "+second, "pinned")
		host.exit()
		m.awaitLeases(0)
	}
}

func goVariablesAreIgnored(m *machine) {
	host := m.startHost(m.program("loader", "GOMEMLIMIT=4G", "GOGC=off"))
	host.do("local ./a.so", "start ./a.so")
	host.exit()
}

func signalReachesAllCopies(m *machine) {
	for _, ending := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		host := m.startHost(m.program("loader"))
		host.do("local ./a.so", "local ./b.so", "local ./c.so", "start ./a.so", "start ./b.so", "start ./c.so")
		host.do("start ./a.so") // a second session must not add the plug-in's signal handler to the handler chain again
		m.awaitLeases(4)
		// The program must die from the signal. It must not first see its seat as lost and exit with a status of its own.
		host.do("watch ./c.so")
		host.killWith(ending)
		m.awaitLeases(0)
	}
}

func hostHandlerIsKept(m *machine) {
	host := m.startHost(m.program("loader"))
	host.do("local ./a.so", "start ./a.so", "handle SIGTERM", "local ./b.so", "start ./b.so")
	host.expect("handled SIGTERM", "0")
	must(m.t, host.cmd.Process.Signal(syscall.SIGTERM))
	eventually(m.t, "the host's handler has run", func() bool {
		host.send("handled SIGTERM")
		return host.read() == "1"
	})
	host.expect("valid ./a.so", "true")
	host.expect("valid ./b.so", "true")
	host.exit()
}

func environmentIsReadAgain(m *machine) {
	host := m.startHost(m.program("loader"))
	host.do("local ./a.so", "start ./a.so", "putenv ZETA_LICENSE_SERVERS=ftp://127.0.0.1")
	host.expect("start ./a.so", "invalid")
	host.do("unsetenv ZETA_LICENSE_SERVERS", "start ./a.so")
	host.exit()
}
