package host_test

import (
	"context"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Two meshes can share an engine and have the same mesh and node names. Neither may modify the other's
// containers or networks.
func TestSameNamedMeshesOnOneEngineAreIsolated(t *testing.T) {
	t.Parallel()
	one, other := newNode(t), newNode(t)
	other.closeHost()
	other.name, other.config.Node = one.name, one.name
	other.openHost()
	server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: one.image, Command: []string{"run"}, Networks: []string{"inner"}}
	one.mustApply(server)
	before := one.inspectContainer("m/c")

	other.mustApply() // an empty declaration removes everything that this host considers its own
	server.Image = other.image
	if outcome, cause := other.apply(server); outcome != host.OutcomeFailed || !strings.Contains(cause, "another mesh that also has a node named "+one.name) {
		t.Errorf("outcome = %s (%s), want failed with a container name conflict", outcome, cause)
	}
	server.ID = "m/d"
	if outcome, cause := other.apply(server); outcome != host.OutcomeFailed || !strings.Contains(cause, "network mesh."+one.name+".inner") {
		t.Errorf("outcome = %s (%s), want failed with a network name conflict", outcome, cause)
	}
	check(t, other.host.Dismantle(context.Background()))
	if after := one.inspectContainer("m/c"); after.ID != before.ID || !after.Running() || !after.Started.Equal(before.Started) {
		t.Errorf("the first mesh's container changed: before %+v, after %+v", before, after)
	}
}
