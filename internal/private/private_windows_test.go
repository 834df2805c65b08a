package private

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/windows"
)

const (
	serviceAccount = "S-1-5-80-1-2-3-4-5"
	otherUser      = "S-1-5-21-1-2-3-1105"
)

func assertPrivate(t *testing.T, path string) {
	t.Helper()
	if group, err := OpenTo(path); err != nil || group != "" {
		t.Errorf("%s is open to %q, %v", path, group, err)
	}
	if err := CheckOwner(path); err != nil {
		t.Errorf("%s: %v", path, err)
	}
}

func parse(t *testing.T, text string) *windows.SECURITY_DESCRIPTOR {
	t.Helper()
	descriptor, err := windows.SecurityDescriptorFromString(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return descriptor
}

func callerID(t *testing.T) string {
	t.Helper()
	caller, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		t.Fatal(err)
	}
	return caller.User.Sid.String()
}

func TestAccessListAdmitsOnlyTheNamedAccountsAndInheritsNothing(t *testing.T) {
	me := callerID(t)
	for _, c := range []struct {
		access Access
		dir    bool
		want   string
	}{
		{Access{}, false, "D:P(A;;FA;;;BA)(A;;FA;;;SY)(A;;FA;;;S-1-3-4)(A;;FA;;;" + me + ")"},
		{Access{Managed: true}, false, "O:BAD:P(A;;FA;;;BA)(A;;FA;;;SY)"},
		{Access{Managed: true, Reader: serviceAccount}, false, "O:BAD:P(A;;FA;;;BA)(A;;FA;;;SY)(A;;FRFX;;;" + serviceAccount + ")"},
		{Access{Managed: true, Writer: serviceAccount}, true, "O:BAD:P(A;OICI;FA;;;BA)(A;OICI;FA;;;SY)(A;OICI;FRFWFXSD;;;" + serviceAccount + ")"},
	} {
		got, err := c.access.descriptor(c.dir)
		if err != nil {
			t.Fatal(err)
		}
		if want := parse(t, c.want); got.String() != want.String() {
			t.Errorf("%+v:\n got %s\nwant %s", c.access, got, want)
		}
	}
}

func TestOpenToFindsGroupsOfOrdinaryUsers(t *testing.T) {
	for list, open := range map[string]bool{
		"D:(A;;FA;;;BA)(A;;FR;;;BU)":                      true, // the default in ProgramData
		"D:(A;;FA;;;BA)(A;OICIIO;GRGWGXSD;;;AU)":          true, // what files inherit from the root of a drive
		"D:(A;;FW;;;WD)":                                  true,
		"D:(A;;FR;;;S-1-5-21-1-2-3-513)":                  true, // Domain Users
		"O:BA":                                            true,
		"D:P(A;;FA;;;BA)(A;;FR;;;" + serviceAccount + ")": false,
		"D:P(A;;FA;;;BA)(A;;FR;;;" + otherUser + ")":      false,
		"D:P(D;;FA;;;BG)(A;;RC;;;BU)(A;;FA;;;BA)":         false,
	} {
		if group, err := openTo(parse(t, list)); err != nil || (group != "") != open {
			t.Errorf("%s: open to %q, %v", list, group, err)
		}
	}
}

func TestOnlyFilesOfAdministratorsAndOfTheCallerAreTrusted(t *testing.T) {
	for owner, trusted := range map[string]bool{"BA": true, "SY": true, callerID(t): true, otherUser: false, "BU": false, serviceAccount: false} {
		err := checkOwner(parse(t, "O:"+owner))
		if trusted && err != nil || !trusted && !errors.Is(err, ErrForeign) {
			t.Errorf("%s: %v", owner, err)
		}
	}
}

// privateDir returns a directory that passes on no rights, because Wine always adds those of the parent to an access list.
func privateDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "private")
	if err := Mkdir(dir, Access{}); err != nil {
		t.Fatal(err)
	}
	return dir
}

func openToAll(t *testing.T, path string) {
	t.Helper()
	list, _, _ := parse(t, "D:P(A;OICI;FA;;;WD)").DACL()
	if err := windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION, nil, nil, list, nil); err != nil {
		t.Fatal(err)
	}
	if group, err := OpenTo(path); group == "" {
		t.Fatalf("%s is still private: %v", path, err)
	}
}

func TestRestrictClosesARedirectedFileToOtherUsers(t *testing.T) {
	f, err := os.Create(filepath.Join(privateDir(t), "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	openToAll(t, f.Name())

	if err := Restrict(f); err != nil {
		t.Fatal(err)
	}
	assertPrivate(t, f.Name())
}

func TestMkdirAllProtectsOnlyTheDefaultDirectories(t *testing.T) {
	for name, protected := range map[string]bool{"seatkeeper": true, `seatkeeper\agent`: true, "seatkeeper-chosen": false} {
		profile := privateDir(t)
		t.Setenv("AppData", profile)
		dir := filepath.Join(profile, name)
		if err := errors.Join(Mkdir(filepath.Join(profile, "seatkeeper"), Access{}), os.MkdirAll(dir, 0o777)); err != nil {
			t.Fatal(err)
		}
		openToAll(t, dir)

		if err := MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		if group, err := OpenTo(dir); err != nil || (group == "") != protected {
			t.Errorf("%s is open to %q, %v", name, group, err)
		}
	}
}
