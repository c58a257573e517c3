package engine

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// mockEngine returns an Engine backed by a fake server, which passes every request except pings to the given
// handler.
func mockEngine(t *testing.T, handle http.HandlerFunc) *Engine {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if r.URL.Path != "/_ping" {
			handle(w, r)
		}
	}))
	t.Cleanup(server.Close)
	e, err := Open("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close() })
	return e
}

func TestRemoveRetriesOnlyWhileTheContainerChangesState(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		message string
		status  int
		retried bool
	}{
		{"container state improper: stopped", http.StatusInternalServerError, true},
		{"removal of container c is already in progress", http.StatusConflict, true},
		{"read-only file system", http.StatusInternalServerError, false},
	} {
		var calls atomic.Int32
		e := mockEngine(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodDelete && calls.Add(1) < 3 {
				http.Error(w, c.message, c.status)
			}
		})
		if err := e.Remove(t.Context(), "c"); (err == nil) != c.retried || (calls.Load() == 3) != c.retried {
			t.Errorf("%s: Remove = %v after %d calls, want retried = %v", c.message, err, calls.Load(), c.retried)
		}
	}
}

func TestPruneImagesAcceptsDuplicateAndMissingReferences(t *testing.T) {
	t.Parallel()
	e := mockEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			fmt.Fprint(w, `[{"RepoTags": ["r/a@sha256:1"], "RepoDigests": ["r/a@sha256:1", "r/gone@sha256:1"], "Size": 7}]`)
		case strings.Contains(r.URL.Path, "gone"):
			http.Error(w, "No such image", http.StatusNotFound)
		default:
			fmt.Fprint(w, "[]")
		}
	})
	removed, freed, err := e.PruneImages(t.Context(), "r", nil)
	if want := []string{"r/a@sha256:1", "r/gone@sha256:1"}; err != nil || freed != 7 || !slices.Equal(removed, want) {
		t.Errorf("PruneImages = %v, %d, %v; want %v, 7, nil", removed, freed, err, want)
	}
}
