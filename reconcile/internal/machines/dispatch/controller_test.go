package dispatch_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var (
	waitUntil       = reconciletest.Until
	newPruneCommand = controllertest.NewPruneCommand
	failOn          = controllertest.FailOn
	isOutdated      = controllertest.IsOutdated
)

// mesh is a test controller that uses a real database and broker.
type mesh struct {
	*controllertest.Fixture
	t *testing.T
}

func newMesh(t *testing.T, options ...func(*reconcile.Config)) *mesh {
	t.Helper()
	return &mesh{controllertest.New(t, options...), t}
}

func mustCall[In, Out any](m *mesh, c api.Call[In, Out], in In) Out {
	m.t.Helper()
	return reconciletest.Do(m.Mesh, c, in)
}
