package delivery

import (
	"testing"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/schema"
)

func TestSyncOnAnOlderHostWarnsOfItsData(t *testing.T) {
	t.Parallel()
	declare := func(digest string) *schema.Declaration {
		return &schema.Declaration{Resources: []schema.Resource{{ID: "shop/files", SyncTo: "/data", Digest: digest}}}
	}
	for name, c := range map[string]struct {
		capability, digest string
		want               int
	}{
		"older host":      {schema.CapabilityReleases, "new", 1},
		"unchanged files": {schema.CapabilityReleases, "old", 0},
		"current host":    {mountdata.Capability, "new", 0},
	} {
		if got := syncedDataWarnings(schema.Report{Capabilities: []string{c.capability}}, declare("old"), declare(c.digest)); len(got) != c.want {
			t.Errorf("%s: warnings = %v, want %d", name, got, c.want)
		}
	}
}
