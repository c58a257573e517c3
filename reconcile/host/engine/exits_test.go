package engine

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

func TestExitBeforeGivesPodmanTheWholeTimeout(t *testing.T) {
	t.Parallel()
	first, second := time.Unix(1000, 0), time.Unix(2000, 0)
	// The simulated Podman reaches the events halfway through the timeout, and sends them only if until is later.
	reached := time.Now().Add(timing.Default.EventHistory / 2)
	e := mockEngine(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/version") {
			fmt.Fprint(w, `{"Components": [{"Name": "Podman Engine"}]}`)
			return
		}
		if until, _ := strconv.ParseFloat(r.FormValue("until"), 64); until > float64(reached.Unix()) {
			fmt.Fprintf(w, `{"timeNano": %d}`+"\n"+`{"timeNano": %d}`+"\n", first.UnixNano(), second.UnixNano())
		}
	})
	if got := e.ExitBefore(t.Context(), "c", second); !got.Equal(first) {
		t.Errorf("ExitBefore = %s, want %s", got, first)
	}
}
