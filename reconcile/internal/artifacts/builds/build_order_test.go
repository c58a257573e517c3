package builds_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBuildBehindQueuesAssignedModulesFirst(t *testing.T) {
	m := newMesh(t)
	m.PushWebToNewNode()
	for _, module := range []string{"api", "resolver", "web"} {
		m.Source(module, "2")
	}
	m.StartBuilder("n1", successfulBuildFunc("2"))
	builds := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds
	var order []string
	for _, build := range builds {
		order = append(order, build.Module)
	}
	if want := []string{"web", "api", "resolver"}; !slices.Equal(order, want) {
		t.Errorf("requested order = %v, want %v", order, want)
	}
	for _, build := range m.WaitForBuilds(builds) {
		if build.State != "built" {
			t.Errorf("%s: state = %s, want built", build.Module, build.State)
		}
	}
}
