package host

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/schema"
)

func TestReportHasTheIngressRequestCounts(t *testing.T) {
	t.Parallel()
	config := Config{Mesh: "test", Node: "n1", DeclarationKey: make([]byte, ed25519.PublicKeySize)}
	h, err := Open(config, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if got := string(h.Report(t.Context()).Inventory[schema.InventoryUsage]); strings.Contains(got, "traffic") {
		t.Errorf("usage without an ingress = %s, want no traffic", got)
	}
	dir, start := h.ingressClient().Dir, time.Now().UTC().Truncate(time.Minute).Add(-time.Minute)
	minutes := []control.TrafficMinute{{Start: start, Modules: map[string]control.Requests{"shop": {Count: 3, Errors: 1, Latency: []int64{0, 3}}}}}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := control.WriteTraffic(dir, "first", minutes); err != nil {
		t.Fatal(err)
	}
	want, _ := json.Marshal(minutes)
	if got := string(h.Report(t.Context()).Inventory[schema.InventoryUsage]); !strings.Contains(got, `"traffic":`+string(want)) {
		t.Errorf("usage = %s, want the traffic %s", got, want)
	}

	for i := range 999 {
		minutes[0].Modules[fmt.Sprint("m", i)] = control.Requests{Count: int64(i)}
	}
	if err := control.WriteTraffic(dir, "first", minutes); err != nil {
		t.Fatal(err)
	}
	got := h.inventory.readTraffic(start.Add(time.Minute))
	if len(got) != 1 || !got[0].Truncated || len(got[0].Modules) != 100 || got[0].Modules["m998"].Count != 998 || got[0].Modules["m899"].Count != 899 {
		t.Errorf("traffic of 1,000 modules = %+v, want a truncated minute with m899 to m998", got)
	}
}
