package host

import (
	"errors"
	"testing"
)

// The last log line usually states the cause. It must appear in the output's first line, which is all that CLI
// tables show.
func TestWithLogTailPutsCauseOnFirstLine(t *testing.T) {
	t.Parallel()
	cause := errors.New("exited")
	for tail, want := range map[string]string{
		"":                        "",
		"no licence\n":            "no licence",
		"listening\nno licence\n": "no licence\nlistening\nno licence",

		"listening\npanic: no licence\n\ngoroutine 1 [running]:\n": "panic: no licence\nlistening\npanic: no licence\n\ngoroutine 1 [running]:",

		"TypeError: no name\n  at x\nNode.js v18.20.4\n": "TypeError: no name\nTypeError: no name\n  at x\nNode.js v18.20.4",
		"Error: retrying\nno licence\n":                  "no licence\nError: retrying\nno licence",
	} {
		if got := withLogTail(cause, tail); outputOf(got) != want || got.Error() != "exited" || !errors.Is(got, cause) {
			t.Errorf("withLogTail(%q) = %q with output %q, want output %q", tail, got, outputOf(got), want)
		}
	}
}
