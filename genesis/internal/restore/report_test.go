package restore

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestActiveOperatorsOmitsExpiredOnesAndTheInstaller(t *testing.T) {
	now := time.Now()
	got := activeOperators([]api.Operator{
		{Name: "ci", Expires: now.Add(time.Hour)}, {Name: "guest", Expires: now.Add(-time.Hour)},
		{Name: api.InstallerOperator, Expires: now.Add(time.Hour)}, {Name: "leaver"},
	}, now)
	if want := []string{"ci", "leaver"}; !slices.Equal(got, want) {
		t.Errorf("operators = %q, want %q", got, want)
	}
}
