package builds

import (
	"testing"
	"time"
)

func TestBuildsWaitForNewConsumersButNotForThoseOfALostBroker(t *testing.T) {
	var unlisted unlistedConsumers
	now := time.Now()
	for _, step := range []struct {
		what  string
		after time.Duration
		count int
		want  bool
	}{
		{"all are listed", 0, 0, true},
		{"a broker node with two consumers is lost", time.Hour, 2, false},
		{"they could still be new builders", listingDelay - time.Second, 2, false},
		{"they were not", time.Second, 2, true},
		{"a builder connects", time.Minute, 3, false},
		{"the broker node returns", time.Second, 0, true},
		{"a closed connection is still listed", time.Second, -1, true},
	} {
		now = now.Add(step.after)
		if got := unlisted.listIsComplete(step.count, now); got != step.want {
			t.Errorf("%s: complete = %v, want %v", step.what, got, step.want)
		}
	}
}
