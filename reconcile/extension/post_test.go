package extension

import (
	"testing"
	"time"
)

func TestParseRetryAfter(t *testing.T) {
	t.Parallel()
	now := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"30": 30 * time.Second, "1.5": 1500 * time.Millisecond, "Wed, 01 Jan 2025 00:02:00 GMT": 2 * time.Minute,
		"": 0, "-1": 0, "NaN": 0, "soon": 0, "Tue, 31 Dec 2024 00:00:00 GMT": 0,
	} {
		if got := parseRetryAfter(header, now); got != want {
			t.Errorf("parseRetryAfter(%q) = %s, want %s", header, got, want)
		}
	}
}

func FuzzParseRetryAfter(f *testing.F) {
	f.Add("1e300")
	f.Add("Inf")
	f.Fuzz(func(t *testing.T, header string) {
		if got := parseRetryAfter(header, time.Unix(0, 0)); got < 0 {
			t.Errorf("parseRetryAfter(%q) = %s, want no negative duration", header, got)
		}
	})
}
