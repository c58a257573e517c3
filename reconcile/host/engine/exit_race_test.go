package engine

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestCallsAreRetriedIfTheContainerExitsDuringThem(t *testing.T) {
	t.Parallel()
	setRestart := func(e *Engine, ctx context.Context, id string) error { return e.SetRestart(ctx, id, "no") }
	for _, c := range []struct {
		call    func(*Engine, context.Context, string) error
		message string
		status  int
		retried bool
	}{
		{setRestart, "Cannot update container c: cannot update a stopped container: unknown", http.StatusInternalServerError, true},
		{setRestart, "Cannot update container c: ttrpc: closed", http.StatusInternalServerError, true},
		{setRestart, "invalid restart policy", http.StatusBadRequest, false},
		{(*Engine).Stop, "container state improper: stopped", http.StatusInternalServerError, true},
		{(*Engine).Restart, "container state improper: stopping", http.StatusInternalServerError, true},
		{(*Engine).Restart, "port is already allocated", http.StatusInternalServerError, false},
	} {
		var calls atomic.Int32
		e := mockEngine(t, func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) < 3 {
				http.Error(w, c.message, c.status)
				return
			}
			_, _ = w.Write([]byte("{}"))
		})
		if err := c.call(e, t.Context(), "c"); (err == nil) != c.retried || (calls.Load() == 3) != c.retried {
			t.Errorf("%s: got %v after %d calls, want retried = %v", c.message, err, calls.Load(), c.retried)
		}
	}
}
