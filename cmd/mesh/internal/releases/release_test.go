package releases

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestPrintServingCountsAllReplicas(t *testing.T) {
	plan := api.ReleasePlan{Module: "shop", Nodes: []string{"n1", "n2"}, Source: api.Commit{Hash: "7e3719a"}}
	release := api.Release{Steps: []api.ReleaseStep{
		{Requests: &api.RequestCounts{Total: 76, Errors: 33}},
		{Requests: &api.RequestCounts{Total: 19}},
	}}
	var stdout strings.Builder
	PrintServing(&cli.App{Stdout: &stdout}, plan, release)
	if got, want := stdout.String(), "shop serves 7e3719a; 33 of 95 requests failed\n"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}
