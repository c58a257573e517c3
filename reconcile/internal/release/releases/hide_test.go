package releases

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestLimitReleaseHidesOtherModulesInTheMessage(t *testing.T) {
	scope := extension.Scope{Limited: true, Resources: map[extension.Resource]bool{{Type: "module", ID: "shop"}: true}}
	preparing := api.ReleaseStep{Kind: api.StepProvider, Module: "postgres", Node: "n1", State: api.StepRunning}
	crashed := api.ReleaseStep{Kind: api.StepReplica, Module: "shop", Node: "n2", State: api.StepFailed, Message: "unhealthy"}
	unrestored := api.ReleaseStep{Kind: api.StepRestore, Module: "postgres", Node: "n1", State: api.StepFailed, Message: "disk full"}
	prepared, unprepared, restoring, deploying := preparing, preparing, unrestored, crashed
	prepared.State, unprepared.State, restoring.State, deploying.State = api.StepDone, api.StepFailed, api.StepRunning, api.StepRunning
	for _, test := range []struct {
		state         string
		steps         []api.ReleaseStep
		message, want string
	}{
		{api.ReleaseRunning, []api.ReleaseStep{preparing}, "in progress: prepare postgres on n1", "in progress: prepare a dependency on n1"},
		{api.ReleaseFailed, nil, "postgres is held back: no build", "the release could not be planned; run mesh why shop, or ask an administrator"},
		{api.ReleaseRunning, []api.ReleaseStep{preparing}, "postgres, in other words", "in progress: prepare a dependency on n1"},
		{api.ReleaseRunning, []api.ReleaseStep{prepared, deploying}, "in progress: deploy shop on n2", "in progress: deploy shop on n2"},
		{api.ReleaseRollingBack, []api.ReleaseStep{crashed, restoring}, "could not deploy shop on n2: unhealthy", "could not deploy shop on n2: unhealthy"},
		{api.ReleaseFailed, []api.ReleaseStep{unprepared, unrestored}, "postgres, in other words", "a dependency failed on n1; an administrator can see why"},
		{api.ReleaseFailed, nil, "cancelled by ops", "cancelled by ops"},
		{
			api.ReleaseFailed, []api.ReleaseStep{prepared, unrestored}, "cancelled by ops\ncould not restore postgres on n1: disk full",
			"cancelled by ops\na dependency failed on n1; an administrator can see why",
		},
		{
			api.ReleaseFailed, []api.ReleaseStep{prepared, unrestored}, "timed out waiting for the ingress on n2\ncould not restore postgres on n1: disk full",
			"timed out waiting for the ingress\na dependency failed on n1; an administrator can see why",
		},
		{
			api.ReleaseFailed, []api.ReleaseStep{crashed, unrestored},
			"could not deploy shop on n2: unhealthy\ncould not restore postgres on n1: disk full",
			"could not deploy shop on n2: unhealthy\na dependency failed on n1; an administrator can see why",
		},
	} {
		release := api.Release{Module: "shop", Kind: api.ReleaseDeploy, State: test.state, Steps: test.steps, Message: test.message}
		if strings.HasPrefix(test.message, "cancelled") {
			release.CancelledBy = "ops"
		}
		if limitRelease(extension.Scope{}, &release); release.Message != test.message {
			t.Errorf("unlimited message = %q, want %q", release.Message, test.message)
		}
		if limitRelease(scope, &release); release.Message != test.want {
			t.Errorf("limited message = %q, want %q", release.Message, test.want)
		}
	}
}

func TestLimitReleaseDoesNotDependOnWording(t *testing.T) {
	scope := extension.Scope{Limited: true, Resources: map[extension.Resource]bool{{Type: "module", ID: "shop"}: true}}
	cancelled := api.Release{Module: "shop", Kind: api.ReleaseDeploy, State: api.ReleaseFailed, CancelledBy: "ops", Message: "ops stopped it"}
	if limitRelease(scope, &cancelled); cancelled.Message != "ops stopped it" {
		t.Errorf("message of a cancelled release = %q, want it unchanged", cancelled.Message)
	}
	job := api.ReleaseStep{Kind: api.StepJob, Module: "auth", Job: "auth/migrate", State: api.StepDone}
	release := api.Release{
		Module: "shop", State: api.ReleaseRolledBack, Steps: []api.ReleaseStep{job},
		Warnings: []string{describeKeptJob(job), "in other words, auth/migrate ran", "oauth/migrate is slow"},
	}
	if limitRelease(scope, &release); !slices.Equal(release.Warnings, []string{"oauth/migrate is slow"}) {
		t.Errorf("warnings = %q, want only the one about another job", release.Warnings)
	}
}
