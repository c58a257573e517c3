package toolchain

import (
	"strings"
	"testing"
)

func TestStepErrorIncludesMostRelevantLine(t *testing.T) {
	t.Parallel()
	for want, output := range map[string][]string{
		"./main.go:2:15: undefined: x":        {"# example.org/x", "./main.go:2:15: undefined: x", "./main.go:3:1: and more"},
		"error[E0425]: cannot find value `x`": {"   Compiling x v0.1.0", "error[E0425]: cannot find value `x`", " --> src/main.rs:1:13"},
		"last line":                           {"first", "last line"},
		"a line that fits":                    {"a line that fits", "error: " + strings.Repeat("x", maxSummary)},
	} {
		var log []string
		h := &stepOutput{log: func(line string) { log = append(log, line) }}
		for _, line := range output {
			h.writeLine(line)
		}
		if h.summary != want || len(log) != len(output) {
			t.Errorf("output %q: summary = %q with %d lines logged, want %q and all lines", output, h.summary, len(log), want)
		}
		if got := (&exitError{program: "go", status: 1, summary: h.summary}).Error(); got != "go exited with status 1: "+want {
			t.Errorf("error = %q, want the exit status and the summary", got)
		}
	}
}
