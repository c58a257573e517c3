package host

import (
	"errors"
	"testing"
)

// Tables show only the first line of a message, and the cause is usually at the end of the log.
func TestWithLogTailPutsCauseOnFirstLine(t *testing.T) {
	t.Parallel()
	cause := errors.New("exited")
	for tail, want := range map[string]string{
		"":                        "exited",
		"no licence\n":            "exited; output: no licence",
		"listening\nno licence\n": "exited; last output: no licence\nlistening\nno licence",

		"listening\npanic: no licence\n\ngoroutine 1 [running]:\n": "exited; output: panic: no licence\nlistening\npanic: no licence\n\ngoroutine 1 [running]:",
	} {
		if got := withLogTail(cause, tail); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("withLogTail(%q) = %q, want %q", tail, got, want)
		}
	}
}
