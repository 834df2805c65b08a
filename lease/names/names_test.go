package names_test

import (
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

func TestNamesMatchInAnyCaseAndWithoutADomain(t *testing.T) {
	user, guest, host, project := names.User, names.VerifiedUser, names.Host, names.Project
	for _, c := range []struct {
		x, y names.Name
		want bool
	}{
		{user("ann"), user("ANN"), true},
		{user("åsa"), user("Åsa"), true},
		{user("ann"), user("Ann@corp.example.com"), true},
		{user("ann"), user(`CORP\ann`), true},
		{user("ann@corp"), user(`CORP\ann`), true},
		{user("ann@corp"), user("ann@lab"), false},
		{user("ann"), user("ann.lee"), false},
		{user("@corp"), user("@lab"), false},
		{user("ann"), guest("Ann"), true},
		{user("ann"), guest("ann@partner"), false},
		{user("ann"), guest("ann@"), false},
		{user("ann"), guest(`\ann`), false},
		{user("ann@partner"), guest("ANN@Partner"), true},

		{host("lab1"), host("LAB1.corp.example.com"), true},
		{host("lab1.corp"), host("lab1.corp."), true},
		{host("lab1.corp"), host("lab1.lab"), false},
		{host("10"), host("10.1.2.3"), false},
		{host("10"), host("10.corp"), true},
		{host("::ffff:10"), host("::ffff:10.1.2.3"), false},

		{project("wing"), project("Wing"), true},
		{project("wing"), project("wing.left"), false},
		{project("wing"), project("wing@corp"), false},
	} {
		if c.x.Matches(c.y) != c.want || c.y.Matches(c.x) != c.want {
			t.Errorf("%+v and %+v: want %t in both directions", c.x, c.y, c.want)
		}
	}
}

func TestIndexFindsExactlyTheNamesThatMatch(t *testing.T) {
	listed := []string{"ann", "Ann@corp", "ann@lab", "bob@corp", "cy"}
	var index names.Index[string]
	for _, name := range listed {
		index.Add(names.User(name), name)
	}

	for _, login := range []string{"ANN", "ann@corp", "ann@other", "bob", "bob@lab", "cy@corp", "dee"} {
		for _, name := range []names.Name{names.User(login), names.VerifiedUser(login)} {
			got := slices.Sorted(slices.Values(slices.Concat(index.Matching(name))))
			want := slices.DeleteFunc(slices.Sorted(slices.Values(listed)), func(x string) bool { return !names.User(x).Matches(name) })
			if !slices.Equal(got, want) {
				t.Errorf("%+v: got %q, want %q", name, got, want)
			}
		}
	}
}

func TestReaderOwnsNoRecordsOfANamesake(t *testing.T) {
	for _, c := range []struct {
		reader, login string
		want          bool
	}{
		{"kim", "KIM", true},
		{"kim", "Kim@CORP.example.com", true},
		{"kim", "kim@partner.example.com", false},
		{"kim", `PARTNER\kim`, false},
		{"kim", "\u212Aim", false},
		{"kim@partner.example.com", "Kim@Partner.example.com", true},
		{"kim@partner.example.com", "kim", false},
		{"kim@partner.example.com", "kim@corp.example.com", false},
		{"", "", false},
		{"", "@corp.example.com", false},
	} {
		if got := (names.Reader{User: c.reader, LoginDomains: []string{"corp.example.com"}}).Owns(c.login); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
