package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestSkippedStepLeavesNoEmptyProgress(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.ReleaseWatch, api.Release{State: api.ReleaseSucceeded, Steps: []api.ReleaseStep{
		{State: api.StepSkipped}, {Kind: api.StepReplica, Module: "shop", Node: "n1", State: api.StepDone},
	}}))
	client := apiclient.New(o.file)
	defer client.Close()
	var out strings.Builder
	running := api.Release{State: api.ReleaseRunning, Steps: []api.ReleaseStep{{State: api.StepRunning}}}
	if _, err := releases.PrintReleaseProgress(t.Context(), &cli.App{Stderr: &out}, client, running); err != nil {
		t.Fatal(err)
	}
	if want := "  deploy shop on n1: done\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("progress = %q, want it to end with %q", &out, want)
	}
}

func TestPlanWarningIsNotRepeated(t *testing.T) {
	t.Parallel()
	plan := api.ReleasePlan{Warnings: []api.PlanWarning{{Message: "planned"}}}
	release := api.Release{Warnings: []string{"planned", "later"}}
	for name, c := range map[string]struct {
		app  *cli.App
		want []string
	}{
		"terminal": {&cli.App{Stdout: cli.SanitizingWriter{Writer: io.Discard}}, []string{"later"}},
		"JSON":     {&cli.App{Stdout: cli.SanitizingWriter{Writer: io.Discard}, Output: "json"}, release.Warnings},
		"pipe":     {&cli.App{Stdout: io.Discard}, []string{"later"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := releases.WithoutShownWarnings(c.app, release, plan).Warnings; !slices.Equal(got, c.want) {
				t.Errorf("warnings = %q, want %q", got, c.want)
			}
		})
	}
}

func TestRollbackPrintsEachWarningOnce(t *testing.T) {
	m := &protectedLife{name: "wiki", gitMesh: newGitMesh(t)}
	m.holdIngress()
	m.answerCommands()
	m.commitNewHost("main")
	m.mustRun("repo add "+m.repo.URL()+" --ref main", "build wiki", "assign wiki --node n1", "deploy wiki -y")
	m.changeHost()
	rollback := m.mustRun("rollback wiki -y")
	output := rollback.stdout + rollback.stderr
	for _, warning := range []string{"a rollback restores no data", "a rollback neither undoes nor reruns"} {
		if got := strings.Count(output, warning); got != 1 {
			t.Errorf("%q is printed %d times, want once:\n%s", warning, got, output)
		}
	}
}
