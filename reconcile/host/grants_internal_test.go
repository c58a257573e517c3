package host

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/schema"
)

func TestStartupWindowCountsOnlyAProviderThatStarts(t *testing.T) {
	resources := []DesiredResource{
		{ID: "db/server", Health: &schema.Health{Window: 180}}, {ID: "db/grant"},
	}
	for id, want := range map[string]time.Duration{"db/server": 3 * time.Minute, "db/grant": 0, "db/removed": 0} {
		if got := startupWindow(resources, []Step{{ID: id}}); got != want {
			t.Errorf("window with a step for %s = %s, want %s", id, got, want)
		}
	}
}
