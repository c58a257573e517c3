package builder

import (
	"errors"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/plan"
)

func TestResetConnectionPointsAtTheAllowList(t *testing.T) {
	t.Parallel()
	r := &buildRun{builder: &Builder{Network: Network{Enabled: true}}}
	for step, want := range map[*buildkit.StepError]string{
		{Err: errors.New("read: connection reset by peer")}:                      "network-allow",
		{Err: errors.New("failed"), ExitCode: 1, Output: "npm error ECONNRESET"}: "network-allow",
		{Err: errors.New("failed"), ExitCode: 1, Output: "syntax error"}:         "build log",
	} {
		if _, got := toBuildError(r.stepErrorToBuildFailure(plan.Step{}, ReasonImage, step)); !strings.Contains(got.Remedy, want) {
			t.Errorf("remedy for %v (%s) = %q, want %q in it", step, step.Output, got.Remedy, want)
		}
	}
}
