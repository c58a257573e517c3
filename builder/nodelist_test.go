package builder

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestNodeListIsClearedWhenOneNodeRemains(t *testing.T) {
	t.Parallel()
	b := &Builder{Name: "n1", Work: t.TempDir()}
	for i, step := range []struct {
		sealed      map[string]schema.Sealed
		nodes, want string
	}{
		{map[string]schema.Sealed{"n1": {}}, "192.0.2.1", "192.0.2.1"},
		{map[string]schema.Sealed{"n2": {}}, "", "192.0.2.1"},
		{nil, "", ""},
	} {
		r := &run{builder: b, job: schema.Job{Access: step.sealed}, access: schema.BuildAccess{Nodes: strings.Fields(step.nodes)}}
		if err := r.writeNodes(); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(b.Work, nodesFile)); err != nil || strings.TrimSpace(string(got)) != step.want {
			t.Errorf("job %d: node list = %q, %v; want %q", i, got, err, step.want)
		}
	}
}
