package logmerge_test

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/logmerge"
)

func onNode(node string, lines []logmerge.Line) []logmerge.Line {
	for i := range lines {
		lines[i].Node = node
	}
	return lines
}

func TestWindowPutsLateLinesInOrder(t *testing.T) {
	var w logmerge.Window
	second := func(n int64) time.Time { return time.Unix(n, 0) }
	w.Add(second(1), lines("ab", 10, 30))
	w.Add(second(2), onNode("n2", lines("XYZ", 20, 40, 0)))
	w.Add(second(3), onNode("n2", lines("W", 5)), lines("c", 50)) // n2's clock stepped back
	for now, want := range []string{"", "aXb", "YZW", "c"} {
		if got := letters(w.Take(second(int64(now)))); got != want {
			t.Errorf("at second %d, Take = %q, want %q", now, got, want)
		}
	}
	if due, holding := w.Due(); holding {
		t.Errorf("Due = %v, want an empty window", due)
	}
}

func TestWindowFlushesLinesThatAreNotDue(t *testing.T) {
	var w logmerge.Window
	w.Add(time.Unix(9, 0), lines("ab", 1, 3))
	w.Add(time.Unix(1, 0), onNode("n2", lines("X", 2)))
	if early, rest := letters(w.Take(time.Unix(1, 0))), letters(w.Flush()); early != "" || rest != "aXb" {
		t.Errorf("Take = %q and Flush = %q, want nothing and aXb", early, rest)
	}
}
