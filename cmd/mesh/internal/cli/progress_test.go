package cli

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
		line := &ProgressLine{Out: &out}
		line.Add("queue", "queued")
		line.Drop("queue")
		line.Add("a", "a: running")
		line.Add("a", "a: done")
		line.Add("b", "b: running")
		time.Sleep(2 * progressDelay)
		line.Add("b", "b: done")
		line.Flush()
		got := regexp.MustCompile(`  [\d:]{8}  `).ReplaceAllString(out.String(), "")
		if want := "a: done; b: running\nb: done\n"; got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
}
