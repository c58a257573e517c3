package operations

import (
	"slices"
	"testing"
	"time"
)

func TestFailedErasureIsRetriedAndThenListed(t *testing.T) {
	d := &tenantDeletion{Images: tenantImages{Modules: []string{"shop"}}}
	for attempt := range erasureAttempts {
		if d.finished() {
			t.Fatalf("finished after %d attempts, want %d", attempt, erasureAttempts)
		}
		d.recordErasure("connection refused", time.Time{})
	}
	if want := []string{"shop: images in the registry (connection refused)"}; !d.finished() || !slices.Equal(d.Missed, want) {
		t.Errorf("finished = %t, missed = %q; want true, %q", d.finished(), d.Missed, want)
	}
}
