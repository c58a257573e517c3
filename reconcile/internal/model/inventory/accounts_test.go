package inventory

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
)

func TestOrphanedAccountIsDeletedAfterGracePeriod(t *testing.T) {
	t.Parallel()
	var deleted []string
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		deleted = append(deleted, r.Method+" "+r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	}))
	defer broker.Close()
	i := New(Config{Admin: bus.Admin{URL: broker.URL}})
	now := time.Now()
	sweep := func(after time.Duration, names ...string) {
		t.Helper()
		others := map[string]string{"controller": "hash", "monitoring": "hash"}
		for _, name := range names {
			others[name] = "hash"
		}
		if err := i.deleteOrphanedAccounts(t.Context(), others, now.Add(after)); err != nil {
			t.Fatal(err)
		}
	}
	sweep(0, "node.joins", "node.gone", "builder.gone")
	sweep(orphanGrace-time.Second, "node.gone", "builder.gone") // the account node.joins now has a database row, so it is no longer an orphan
	if len(deleted) != 0 {
		t.Fatalf("deleted before the grace period ended: %v", deleted)
	}
	sweep(orphanGrace, "node.gone", "builder.gone", "node.joins")
	slices.Sort(deleted)
	if want := []string{"DELETE /api/users/builder.gone", "DELETE /api/users/node.gone"}; !slices.Equal(deleted, want) {
		t.Errorf("requests = %v, want %v", deleted, want)
	}
}
