package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestRetainPlansConfirmsAndDeletes(t *testing.T) {
	store := registrytest.Start(t)
	client := store.Client(t)
	m := newMesh(t, func(c *reconcile.Config) { c.RegistryKey = store.Key })
	m.Uses(reconcile.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	var digests []string
	for _, version := range []string{"1", "2", "3"} {
		r, err := reconciletest.Publish(t.Context(), client, "web", version)
		if err != nil {
			t.Fatal(err)
		}
		r.Started = r.Started.Add(time.Duration(len(digests)) * time.Second)
		m.Hold(r)
		digests = append(digests, r.Digest)
	}
	m.run("registry", "retain", "--keep", "0").wantExit(exitUsage).wantStderr("--keep 0: must be at least 1")
	m.run("registry", "retain").wantExit(exitDone).
		wantStdout("the registry has no unused content", "0 to delete (0B), 0 in the grace period, 15 retained", "nothing to delete")
	m.run("registry", "retain", "--keep", "1").wantExit(exitDone).
		wantStdout("modules/web ", "4 current, 8 young", "0 to delete (0B), 10 in the grace period, 5 retained", "the next grace period ends on")

	all := []string{"registry", "retain", "--keep", "1", "--grace", "0"}
	m.run(all...).wantExit(exitUsage).wantStdout("10 to delete").wantStderr("cannot ask for confirmation")
	m.run(append(all, "--plan", "--exit-code")...).wantExit(exitBehind).wantStdout("modules/web/server ", "10 to delete")
	plan := decodeOutput[api.Retention](m.run(append(all, "--plan", "-o", "json")...).wantExit(exitDone))
	if plan.State != api.RetentionPlanned || len(plan.Plan.Items) != 10 || plan.AskedBy != "anna" {
		t.Errorf("plan = %+v, want 10 planned items requested by anna", plan)
	}
	m.run(append(all, "-y")...).wantExit(exitDone).wantStdout("10 to delete", "10 deleted, ", "kB freed")
	m.run(append(all, "--plan", "--exit-code")...).wantExit(exitDone).wantStdout("0 to delete (0B), 0 in the grace period, 5 retained")
	if err := reconciletest.Pull(t.Context(), client, "web", digests[2]); err != nil {
		t.Error(err)
	}
	if err := client.Resolve(t.Context(), "modules/web", digests[0]); err == nil {
		t.Error("the oldest manifest was not deleted")
	}
}

func TestRetainReportsResult(t *testing.T) {
	planned := api.Retention{ID: "1", State: api.RetentionPlanned, Plan: &api.RetentionPlan{Goes: 7, Bytes: 3_400_000_000, ByHand: true}}
	runRetain := func(finish func(r *api.Retention)) result {
		return stubController(t, map[string]func(int) (int, any){
			api.RegistryPlan.Path(): func(call int) (int, any) {
				if call == 1 {
					return http.StatusOK, api.Retention{ID: "1", State: api.RetentionLooking}
				}
				return http.StatusOK, planned
			},
			api.RegistryRetain.Path(): func(call int) (int, any) {
				now := planned
				now.State, now.Deleted = api.RetentionDeleting, 3
				switch call {
				case 1:
					now.Trouble = "reach registry: connection refused"
				case 2:
					return 0, nil // simulate a brief controller outage
				default:
					now.Deleted = 7
					finish(&now)
				}
				return http.StatusOK, now
			},
		}).run("registry", "retain", "-y")
	}
	runRetain(func(r *api.Retention) { r.State = api.RetentionDone }).wantExit(exitDone).
		wantStdout("7 to delete (3.4GB)", "7 deleted\n", "without -m").
		wantStderr("reading the registry", "deleting  3 of 7", "waiting: reach registry: connection refused")
	runRetain(func(r *api.Retention) {
		r.State, r.Deleted, r.Failed, r.Trouble = api.RetentionDone, 6, 1, "403 Forbidden"
	}).wantExit(exitPartly).
		wantStderr("the registry refused 1 deletion: 403 Forbidden")
	runRetain(func(r *api.Retention) { r.State, r.Trouble = api.RetentionFailed, "registry error: corrupt blob" }).wantExit(exitFailed).
		wantStderr("registry error: corrupt blob", "hint: run mesh registry retain")
}
