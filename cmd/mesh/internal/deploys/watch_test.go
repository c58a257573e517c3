package deploys

import (
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestOverruledDeployWarnsOfItsMigration(t *testing.T) {
	const warning = "the release job shop/migrate has run, and is not undone"
	var stderr strings.Builder
	op := api.Operation{State: api.OperationOverruled, Error: &api.Error{Code: api.CodeConflict, Reason: api.ReasonOverruled}}
	release := api.Release{ID: 1, State: api.ReleaseFailed, Warnings: []string{warning}}
	if err := reportDeployResult(&cli.App{Stdout: io.Discard, Stderr: &stderr}, op, release); err == nil {
		t.Error("error = nil, want that of the operation")
	}
	if want := "warning: " + warning + "\n"; stderr.String() != want {
		t.Errorf("stderr = %q, want %q", stderr.String(), want)
	}
}
