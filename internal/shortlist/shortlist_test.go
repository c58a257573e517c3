package shortlist

import "testing"

func TestJoinCountsNamesPastTheLimit(t *testing.T) {
	t.Parallel()
	for want, names := range map[string][]string{"": nil, "a, b": {"a", "b"}, "a, b and 1 more": {"a", "b", "c"}} {
		if got := Join(names, ", ", 2); got != want {
			t.Errorf("Join(%q) = %q, want %q", names, got, want)
		}
	}
}
