package reconcile_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// Changing a setting of the control plane makes its assignment a manual one.
func TestBackupHoldsManuallyAssignedControlPlane(t *testing.T) {
	m := newMesh(t)
	m.addNode("n1")
	for _, step := range []struct{ assign, want []string }{
		{[]string{"controller", "catalogue", "postgres", "web"}, []string{"catalogue", "controller"}},
		{[]string{"broker"}, []string{"broker", "catalogue", "controller", "postgres"}},
	} {
		for _, module := range step.assign {
			m.recordBuilds(newManifest(module, "1", nil))
			m.assign(module, "n1")
		}
		if got := reconciletest.Do(m.Mesh, api.BackupShow, api.None{}).Held; !slices.Equal(got, step.want) {
			t.Errorf("held modules = %q, want %q", got, step.want)
		}
	}
}
