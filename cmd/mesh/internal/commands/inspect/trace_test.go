package inspect

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestDescribeVerifiedProvenance(t *testing.T) {
	const commit = "ea1469637022c95e3d3fe12317fea922b8f20000"
	at := time.Now()
	verified := api.ProvenanceCheck{
		State: api.ProvenanceVerified, Builder: "n1", Commit: commit, Build: "b-1",
		Started: at.Add(-2 * time.Second), Finished: at, Message: "its key was withdrawn later",
	}
	if got := describeProvenance(verified); !strings.HasPrefix(got,
		"verified: builder n1 built it from commit "+commit[:12]+" in build b-1") ||
		!strings.HasSuffix(got, "took 2s; its key was withdrawn later") {
		t.Errorf("describeProvenance = %q, want the builder, commit, build, duration and message", got)
	}
}
