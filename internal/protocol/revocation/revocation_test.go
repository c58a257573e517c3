package revocation

import (
	"strings"
	"testing"
)

func FuzzOnlyEarlierTokensAreRevoked(f *testing.F) {
	f.Add("builder", "n1", uint8(0))
	f.Add("host", "n-2", uint8(9))
	f.Fuzz(func(t *testing.T, module, node string, earlier uint8) {
		if strings.ContainsAny(module+node, "/#") || node == "" {
			return
		}
		holder := Holder(module, node)
		counts := Counts{holder: int(earlier)}
		for _, revoked := range []string{holder, Holder(AllModules, node)} {
			old := counts.Subject(holder)
			counts[revoked]++
			for subject, want := range map[string]bool{old: true, counts.Subject(holder): false, holder + "x": false, "controller": false} {
				if got := counts.Revokes(subject); got != want {
					t.Errorf("%v revokes %q = %t, want %t", counts, subject, got, want)
				}
			}
		}
	})
}
