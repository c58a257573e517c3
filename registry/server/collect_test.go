package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/registry"
)

func TestCollectSharesResultOnlyWithSameOptions(t *testing.T) {
	t.Parallel()
	counted := registry.Collected{Blobs: 1, Bytes: 100}
	for query, want := range map[string]registry.Collection{
		"grace=24h&dry=1": {ID: 1, Collected: counted},
		"grace=24h":       {Running: true},
		"grace=48h&dry=1": {Running: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dryRun := &collectRun{id: 1, grace: 24 * time.Hour, dry: true, done: make(chan struct{}), result: counted}
			time.AfterFunc(time.Second, func() { close(dryRun.done) })
			collector, response := &garbageCollector{last: dryRun}, httptest.NewRecorder()
			collector.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/?"+query, nil))
			var got registry.Collection
			if err := json.Unmarshal(response.Body.Bytes(), &got); err != nil || got != want {
				t.Errorf("%s: response = %+v, %v, want %+v", query, got, err, want)
			}
		})
	}
}
