package access

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestParseIDsKeepsAnUnknownKindInThePassword(t *testing.T) {
	for text, want := range map[string]IDs{
		"":                   {},
		"id-a":               {Password: "id-a"},
		"id-a+from-b+auth-c": {"id-a", "from-b", "auth-c"},
		"id-a+auth-c+geo-d":  {Password: "id-a+geo-d", Auth: "auth-c"},
	} {
		if got := ParseIDs(text); got != want {
			t.Errorf("ParseIDs(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestCheckRangesNamesTheEntryAndTheRemedy(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.0/33":      "is not an address",
		"office":           "is not an address",
		"":                 "is not an address",
		"010.0.0.1":        "is not an address",
		"fe80::1%eth0":     "is not an address",
		"10.0.0.1/8":       "write 10.0.0.0/8 for the range, or 10.0.0.1",
		"::ffff:192.0.2.7": "write it like 192.0.2.7",
	} {
		problem := CheckRanges([]string{"2001:db8::/32", text})
		if problem == nil || !strings.HasPrefix(problem.Error(), "from, entry 2: ") || !strings.Contains(problem.Error(), want) {
			t.Errorf("problem of %q = %v, want entry 2 and %q", text, problem, want)
		}
	}
	for _, size := range []int{0, MaxRanges + 1} {
		if CheckRanges(slices.Repeat([]string{"192.0.2.7"}, size)) == nil {
			t.Errorf("a list of %d ranges is accepted", size)
		}
	}
}

func FuzzRangesAgreeWithALinearSearch(f *testing.F) {
	const list = "10.1.0.0/16 10.0.0.0/8 10.0.0.0/24 192.0.2.7 2001:db8::/32 2001:db8:1::/48 ::/127"
	for address := range strings.FieldsSeq("10.0.0.0 10.2.0.1 10.255.255.255 11.0.0.0 9.255.255.255 192.0.2.7 192.0.2.8 2001:db8:2::1 2001:db9:: ::1 ::2 none") {
		f.Add(list, address)
		f.Add("0.0.0.0/0", address)
		f.Add("::/0", address)
	}
	f.Fuzz(func(t *testing.T, list, text string) {
		ranges, err := ParseRanges(strings.Fields(list))
		if err != nil {
			return
		}
		address, _ := netip.ParseAddr(text)
		want := slices.ContainsFunc(strings.Fields(list), func(entry string) bool {
			prefix, _ := ParseRange(entry)
			return prefix.Contains(address)
		})
		if got := ranges.Contains(address); got != want {
			t.Errorf("%q contains %q = %t, want %t", list, text, got, want)
		}
	})
}

func TestForwardAuthCheck(t *testing.T) {
	for _, path := range []string{"", "/", "/oauth2/auth", "/api/", "/oauth2/auth?allowed_groups=a%20b"} {
		if problem := (ForwardAuth{Path: path, Headers: []string{"Remote_User", "X-Forwarded-Email", "Authorization"}}).Check(); problem != nil {
			t.Errorf("problem of the path %q = %v, want none", path, problem)
		}
	}
	for _, path := range []string{"auth", "//", "//other.example/", "/a/../b", "/a%2Fb", "/a b", "/a?b c", "/a#b", "/a\r\nX: y", "https://other.example/"} {
		if problem := (ForwardAuth{Path: path}).Check(); problem == nil || problem.Field != "path" {
			t.Errorf("problem of the path %q = %v, want one", path, problem)
		}
	}
	for _, name := range []string{"", "X User", "X-User:", "X-Usér", "host", "Cookie", "x_forwarded_for", "Transfer-Encoding"} {
		if problem := (ForwardAuth{Headers: []string{name}}).Check(); problem == nil || problem.Field != "headers" {
			t.Errorf("problem of the header %q = %v, want one", name, problem)
		}
	}
}
