package testenv

import (
	"strings"
	"testing"
	"time"
)

// Timeout is the usual limit for [Eventually]. It only ends a test that would otherwise hang,
// so it is far above what a busy machine needs.
const Timeout = 2 * time.Minute

const (
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 500 * time.Millisecond
)

// Eventually polls condition on the calling goroutine until it returns true. After timeout it fails the test,
// printing description and the result of each details function.
func Eventually(t testing.TB, timeout time.Duration, description string, condition func() bool, details ...func() string) {
	t.Helper()
	if Poll(timeout, condition) {
		return
	}
	lines := []string{description}
	for _, detail := range details {
		lines = append(lines, detail())
	}
	t.Fatalf("timed out after %s waiting for: %s", timeout, strings.Join(lines, "\n"))
}

// Poll is like [Eventually], but reports whether condition became true instead of failing the test. Between
// checks it sleeps for a tenth of the time waited so far, within fixed bounds. Short waits therefore end
// promptly, and long waits use little CPU.
func Poll(timeout time.Duration, condition func() bool) bool {
	start := time.Now()
	for {
		// Read the clock before checking the condition, so that the final check always starts after the
		// deadline, even if the test process was paused.
		expired := time.Since(start) >= timeout
		if condition() {
			return true
		}
		if expired {
			return false
		}
		time.Sleep(min(max(time.Since(start)/10, minPollInterval), maxPollInterval))
	}
}
