package engine

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestInspectImageRetriesOnlyConcurrentRemovals(t *testing.T) {
	t.Parallel()
	for message, retried := range map[string]bool{"locating image with ID bb57: image not known": true, "disk failure": false} {
		var calls atomic.Int32
		e := mockEngine(t, func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) == 1 {
				http.Error(w, message, http.StatusInternalServerError)
				return
			}
			fmt.Fprint(w, "{}")
		})
		if _, err := e.inspectImageWithRetry(t.Context(), "app"); (err == nil) != retried {
			t.Errorf("after %q: err = %v, want a retry: %t", message, err, retried)
		}
	}
}
