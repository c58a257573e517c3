package builder

import (
	"errors"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/schema"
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

func TestFailedBundleNamesNoDockerfile(t *testing.T) {
	t.Parallel()
	r := &buildRun{builder: &Builder{Network: Network{Enabled: true}}}
	step := &buildkit.StepError{Line: 56, Err: errors.New("npm run build failed")}
	_, got := toBuildError(r.stepErrorToBuildFailure(plan.Step{Artifact: schema.Artifact{Kind: schema.KindBundle}}, ReasonImage, step))
	if got.Message != "npm run build failed" || !strings.Contains(got.Remedy, "build log") {
		t.Errorf("error = %+v, want only the command's failure and the build log", got)
	}
}
