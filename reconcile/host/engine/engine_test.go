package engine

import "testing"

func TestLastLinesStartsAtLineBoundary(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text, want string
		limit      int
	}{
		{"one\ntwo\n", "one\ntwo", 7},
		{"one\ntwo\n", "two", 6},
		{"one\ntwo three\n", "three", 5},
	} {
		if got := LastLines(c.text, c.limit); got != c.want {
			t.Errorf("the last %d bytes of %q are %q, want %q", c.limit, c.text, got, c.want)
		}
	}
}
