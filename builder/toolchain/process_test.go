package toolchain

import (
	"strings"
	"testing"
)

func TestProcessReportsHowItEnded(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{"kill -KILL $$": "out of memory", "kill -TERM $$": "status 143", "exit 3": "status 3"} {
		p := process{program: "/bin/sh", args: []string{"sh", "-c", script}}
		if err := p.run(t.Context(), func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", script, err, want)
		}
	}
}
