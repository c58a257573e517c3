package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

func (s *site) serverCopies(count int, version, behaviour string) []schema.Resource {
	return copies.Resize([]schema.Resource{s.server(version, behaviour)}, map[string]int{"server": count})
}

// runningCopies lists the running containers, and marks those that an update has set aside.
func (s *site) runningCopies() string {
	containers, err := s.engine.List(s.t.Context(), map[string]string{engine.LabelNode: s.name})
	check(s.t, err)
	var names []string
	for _, c := range containers {
		if name := c.Labels[engine.LabelID]; c.Running() && c.Previous {
			names = append(names, "old-"+name)
		} else if c.Running() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestLongCopiesAreReplacedOneAtATime(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.mustApply(s.with(s.serverCopies(1, "1", "healthy")...)...)
	first := s.inspectContainer(siteServer).ID
	defer s.startLoad()()
	s.mustApply(s.with(s.serverCopies(3, "1", "healthy")...)...)
	assertEqual(t, "first copy after scaling", s.inspectContainer(siteServer).ID, first)

	t.Log("the host is killed after it has started each new copy")
	for _, old := range []string{"server", "server.2", "server.3"} {
		s.crashHostDuringApply(host.PointStarted, s.nextDeclaration(s.with(s.serverCopies(3, "2", "healthy")...)...))
		assertEqual(t, "running containers", s.runningCopies(), fmt.Sprintf("old-%s server server.2 server.3", old))
	}
	s.resumeExpecting(host.OutcomeApplied)

	t.Log("the last copy fails, after the others have been replaced")
	failing := s.serverCopies(3, "3", "healthy")
	failing[2] = s.serverCopies(3, "bad", "unhealthy")[2]
	s.applyExpecting(host.OutcomeRolledBack, "shop/server.3", s.with(failing...)...)
	assertEqual(t, "running containers", s.runningCopies(), "server server.2 server.3")
	for range 6 {
		assertEqual(t, "version after the rollback", s.response(), "2")
	}
	s.mustApply(s.with(s.serverCopies(1, "2", "healthy")...)...)
	s.assertSettled("2")
}
