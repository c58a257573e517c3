package dispatch

import (
	"errors"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestSelectSingleContainer(t *testing.T) {
	t.Parallel()
	server := api.RunningResource{ID: "db/server", Type: schema.TypeContainer}
	backup := api.RunningResource{ID: "db/backup", Type: schema.TypeContainer}
	daemon := api.RunningResource{ID: "db/daemon", Type: schema.TypeService}
	on := func(node string, resources ...api.RunningResource) api.NodeResources {
		return api.NodeResources{Node: node, Resources: resources}
	}
	if node, resource, err := selectSingleContainer([]api.NodeResources{on("n1", daemon, server)}); err != nil || node != "n1" || resource != "db/server" {
		t.Errorf("selected %s on %s, err = %v; want db/server on n1", resource, node, err)
	}
	for _, c := range []struct {
		found           []api.NodeResources
		message, remedy string
	}{
		{[]api.NodeResources{on("n1", server), on("n2", server)}, "db runs on n1, n2", "choose one: --node n1"},
		{[]api.NodeResources{on("n1", server, backup)}, "db has 2 containers", "choose one: db/server, or db/backup"},
		// db/daemon is a service on both nodes, and exec works only in containers. The error must not suggest
		// choosing a node, because neither would work.
		{[]api.NodeResources{on("n1", daemon), on("n2", daemon)}, "db/daemon is a service: exec works only in containers", "log in to n1"},
	} {
		_, _, err := selectSingleContainer(c.found)
		var problem *api.Error
		if !errors.As(err, &problem) || problem.Message != c.message || problem.Remedy != c.remedy {
			t.Errorf("%v: err = %#v, want message %q and remedy %q", c.found, err, c.message, c.remedy)
		}
	}
}
