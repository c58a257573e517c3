package genesis

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestMoveRefusesOutdatedBuilder(t *testing.T) {
	builders := []api.Builder{{Node: "n1", Connected: true}, {Node: "n2", Connected: true, Outdated: true}}
	if err := checkBuildersCanFollow(builders[:1]); err != nil {
		t.Errorf("error with a current builder = %v, want none", err)
	}
	if err := checkBuildersCanFollow(builders); err == nil || !strings.HasSuffix(err.Error(), "n2 cannot change brokers: run mesh build builder && mesh deploy builder --no-build") {
		t.Errorf("error = %v, want the command that upgrades n2", err)
	}
}
