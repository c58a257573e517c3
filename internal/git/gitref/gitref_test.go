package gitref

import (
	"slices"
	"strings"
	"testing"
)

func TestHighest(t *testing.T) {
	names := []string{"refs/heads/v1.99.0"}
	for tag := range strings.FieldsSeq(`v0.0.0 v1.9.0 v1.10.0 v1.11.0-rc1 v1.12 v1.013.0 v2.0.0 v2.0.1+b v2.0.1+a 1.2.3 20240101 nightly-9.0.0
		shop/v3.0.0 shop/v10.0.0 app2-4.0.0 v1.99999999999999999999.0`) {
		names = append(names, tagPrefix+tag)
	}
	for pattern, want := range map[string]string{
		"v1.*": "v1.013.0", "refs/tags/v1.*": "v1.013.0", "v1.9.*": "v1.9.0", "v1.*.0": "v1.013.0", "v0.*": "v0.0.0", "v*": "v2.0.1+a", "*": "v2.0.1+a",
		"1.*": "1.2.3", "shop/*": "shop/v10.0.0", "shop/v3*": "shop/v3.0.0", "app2-*": "app2-4.0.0",
		"v3.*": "", "v1.11.*": "", "v1.9.0": "", "v[*": "",
	} {
		t.Run(pattern, func(t *testing.T) {
			if got := strings.TrimPrefix(Highest(pattern, names), tagPrefix); got != want {
				t.Errorf("Highest = %q, want %q", got, want)
			}
		})
	}
}

func TestVersionOrdersTags(t *testing.T) {
	for pattern, ascending := range map[string]string{
		"v*":         "v1.4.2 v1.4.2.1 v1.4.10 v1.5 v1.5.1 v2026.12.1 v2027.01.0 v2027.1.1",
		"v*-*":       "v1.9.9-rc1 v2.0.0-1 v2.0.0-alpha v2.0.0-beta.2 v2.0.0-beta.11 v2.0.0-rc9 v2.0.0-rc10 v2.0.1-alpha",
		"v2.0.0-rc*": "v2.0.0-rc.2 v2.0.0-rc10",
		"shop-*-rc*": "shop-1.9-rc2 shop-1.10-rc1",
	} {
		t.Run(pattern, func(t *testing.T) {
			var previous []int64
			for tag := range strings.FieldsSeq(ascending) {
				version := Version(pattern, tagPrefix+tag)
				if slices.Compare(version, previous) <= 0 {
					t.Errorf("Version of %s = %v, want it above %v", tag, version, previous)
				}
				previous = version
			}
		})
	}
}

func TestUnorderedNamesOnlyTagsThatMayBeNewer(t *testing.T) {
	var names []string
	for tag := range strings.FieldsSeq("v1 v1.4final v1.5 v1.5.0 v1.5.0.Final v1.6.0-rc1 v2 vendor other3") {
		names = append(names, tagPrefix+tag)
	}
	highest := Highest("v*", names)
	if want := tagPrefix + "v1.5.0"; highest != want {
		t.Errorf("Highest = %q, want %q", highest, want)
	}
	if got, want := Unordered("v*", highest, names), []string{"v1.5.0.Final", "v2"}; !slices.Equal(got, want) {
		t.Errorf("Unordered = %q, want %q", got, want)
	}
}

func TestPinnedAndCurrent(t *testing.T) {
	for name, c := range map[string]struct{ ref, last, pinned, current string }{
		"first read":      {"live", "", "live", "live"},
		"tag":             {"live", "refs/tags/live", "refs/tags/live", "refs/tags/live"},
		"branch":          {"main", "refs/heads/main", "refs/heads/main", "refs/heads/main"},
		"another name":    {"next", "refs/heads/main", "next", "next"},
		"another kind":    {"refs/heads/live", "refs/tags/live", "refs/heads/live", "refs/heads/live"},
		"default branch":  {"", "refs/heads/main", "", ""},
		"HEAD":            {"HEAD", "refs/heads/HEAD", "HEAD", "HEAD"},
		"pattern":         {"v1.*", "refs/tags/v1.2.3", "v1.*", "refs/tags/v1.2.3"},
		"another pattern": {"v2.*", "refs/tags/v1.2.3", "v2.*", "v2.*"},
	} {
		t.Run(name, func(t *testing.T) {
			if pinned, current := Pinned(c.ref, c.last), Current(c.ref, c.last); pinned != c.pinned || current != c.current {
				t.Errorf("Pinned = %q and Current = %q, want %q and %q", pinned, current, c.pinned, c.current)
			}
		})
	}
}

func FuzzHighest(f *testing.F) {
	f.Add("v1.*", "v1.9.0", "v1.10.0")
	f.Add("a/*", "a/1.0.0+x", "a/v1.0.0-rc1")
	f.Fuzz(func(t *testing.T, pattern, a, b string) {
		names := []string{tagPrefix + a, tagPrefix + b}
		highest := Highest(pattern, names)
		for _, name := range names {
			if slices.Compare(Version(pattern, name), Version(pattern, highest)) > 0 {
				t.Errorf("Highest = %q, but %q is higher", highest, name)
			}
		}
		if reversed := Highest(pattern, []string{names[1], names[0]}); reversed != highest {
			t.Errorf("Highest = %q or %q, depending on the order", highest, reversed)
		}
	})
}
