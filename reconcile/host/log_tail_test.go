package host

import (
	"errors"
	"testing"
)

// The last log line usually states the cause. It must appear in the error's first line, which is all that CLI
// tables show.
func TestWithLogTailPutsCauseOnFirstLine(t *testing.T) {
	t.Parallel()
	cause := errors.New("exited")
	for tail, want := range map[string]string{
		"":                        "exited",
		"no licence\n":            "exited; output: no licence",
		"listening\nno licence\n": "exited; last output: no licence\nlistening\nno licence",

		"listening\npanic: no licence\n\ngoroutine 1 [running]:\n": "exited; output: panic: no licence\nlistening\npanic: no licence\n\ngoroutine 1 [running]:",

		"TypeError: no name\n  at x\nNode.js v18.20.4\n": "exited; output: TypeError: no name\nTypeError: no name\n  at x\nNode.js v18.20.4",
		"Error: retrying\nno licence\n":                  "exited; last output: no licence\nError: retrying\nno licence",
	} {
		if got := withLogTail(cause, tail); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("withLogTail(%q) = %q, want %q", tail, got, want)
		}
	}
}
