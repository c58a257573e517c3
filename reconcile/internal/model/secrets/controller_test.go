package secrets_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

var (
	failOn           = controllertest.FailOn
	waitUntil        = reconciletest.Until
	newManifest      = reconciletest.Manifest
	findResource     = controllertest.FindResource
	hasResource      = controllertest.HasResource
	withSecret       = controllertest.WithSecret
	provider         = controllertest.Provider
	consumerManifest = controllertest.ConsumerManifest
	sharingProvider  = controllertest.SharingProvider
)

type fakeHost = controllertest.Host

// controller is a test controller that uses a real database and broker.
type controller struct {
	*controllertest.Fixture
	t *testing.T
}

func newController(t *testing.T, options ...func(*reconcile.Config)) *controller {
	t.Helper()
	return &controller{controllertest.New(t, options...), t}
}

func mustCall[In, Out any](m *controller, c api.Call[In, Out], in In) Out {
	m.t.Helper()
	return reconciletest.Do(m.Mesh, c, in)
}

func expectAPIError[In, Out any](m *controller, c api.Call[In, Out], in In, code string, words ...string) {
	m.t.Helper()
	controllertest.ExpectAPIError(m.Fixture, c, in, code, words...)
}
