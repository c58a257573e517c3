package compose

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestStoppedModuleKeepsReleaseJobs(t *testing.T) {
	t.Parallel()
	kept := WithoutWorkloads([]schema.Resource{
		{ID: "m/server", Type: schema.TypeContainer},
		{ID: "m/agent", Type: schema.TypeService},
		{ID: "m/report", Type: schema.TypeJob, Schedule: "0 3 * * *"},
		{ID: "m/migrate", Type: schema.TypeJob, When: schema.WhenRelease, After: []string{"m/server"}},
	})
	if len(kept) != 1 || kept[0].ID != "m/migrate" || len(kept[0].After) != 0 {
		t.Errorf("resources = %+v, want only m/migrate, waiting for nothing", kept)
	}
}
