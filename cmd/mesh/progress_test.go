package main

import (
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestQuickStepsShareOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out testenv.Buffer
		line := &progressLine{out: &out}
		line.add("queue", "queued")
		line.drop("queue")
		line.add("a", "a: running")
		line.add("a", "a: done")
		line.add("b", "b: running")
		time.Sleep(2 * progressDelay)
		line.add("b", "b: done")
		line.flush()
		got := regexp.MustCompile(`  [\d:]{8}  `).ReplaceAllString(out.String(), "")
		if want := "a: done; b: running\nb: done\n"; got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
}
