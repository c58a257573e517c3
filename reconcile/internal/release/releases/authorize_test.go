package releases_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestModuleLimitedDeployerCannotGetRootOnNodes(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 4, 2)
	module := reconciletest.SeededModule(1) // runs on nodes 1 to 3
	grant := func(name string, scopes ...string) api.Caller {
		in := api.OperatorAddIn{Name: name}
		for _, scope := range append(scopes, "module/"+module) {
			in.Grants = append(in.Grants, api.Grant{Role: "deployer", Scope: scope})
		}
		reconciletest.Do(m, api.OperatorAdd, in)
		return m.As(name)
	}
	developer, owner, oneNode := grant("developer"), grant("owner", "node/node-0001", "node/node-0002", "node/node-0003"), grant("one", "node/node-0001")
	build := func(version string, edit func(*schema.Manifest)) {
		m.Hold(reconciletest.Result(reconciletest.Manifest(module, version, edit)))
	}
	// start expects a refusal that contains the given text, or success if it is empty.
	start := func(caller api.Caller, in api.ReleaseIn, refusal string) {
		t.Helper()
		m.DropQueuedWork()
		in.Module = module
		release, err := api.ReleaseStart.Do(t.Context(), caller, in)
		if err == nil {
			_, err = api.ReleaseCancel.Do(t.Context(), caller, api.ReleaseRef{ID: release.ID})
		}
		var refused *api.Error
		if forbidden := errors.As(err, &refused) && refused.Code == api.CodeForbidden; (refusal == "" && err != nil) ||
			(refusal != "" && (!forbidden || !strings.Contains(refused.Message, refusal))) {
			t.Errorf("release %+v: error = %v, want refusal %q", in, err, refusal)
		}
	}
	retry := api.ReleaseIn{Retry: true}

	build("plain", nil)
	start(developer, retry, "")
	start(oneNode, retry, "node/node-0002: its role is limited to other nodes")
	for refusal, edit := range map[string]func(*schema.Manifest){
		"resources[run].privileged":  func(m *schema.Manifest) { m.Resources[0].Privileged = true },
		`networks "host"`:            func(m *schema.Manifest) { m.Resources[0].Networks = []string{"host"} },
		"mounts.source":              func(m *schema.Manifest) { m.Resources[0].Mounts = []schema.Mount{{Source: "/etc", Target: "/host"}} },
		"the provision mesh-ingress": func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: schema.IngressProvision}} },
		"provides":                   func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "cache", Scope: "mesh", Port: 1}} },
	} {
		build(refusal, edit)
		start(developer, retry, refusal)
		start(owner, retry, "")
	}

	// The deployed version has a host directory. It may be stopped where it ran, but not spread.
	start(developer, api.ReleaseIn{Kind: api.ReleaseScale, Stopped: new(true)}, "")
	start(developer, api.ReleaseIn{Kind: api.ReleaseScale, Place: &api.PlaceIn{Module: module, Replicas: new(4)}}, "pool/default")
	m.Transact(func(tx pgx.Tx) error {
		return inventory.PutAssignment(t.Context(), tx, api.Assignment{Module: module, Node: reconciletest.SeededNode(0), Origin: inventory.OriginHand})
	})
	start(developer, api.ReleaseIn{Kind: api.ReleaseScale}, "node/node-0000: this version uses resources[data].path")
}

func TestModuleLimitedDeployerDeploysScalesAndRollsBack(t *testing.T) {
	l := newLab(t)
	l.finish(l.deploy("db"), api.ReleaseSucceeded)
	l.build("crm", "1")
	l.finish(l.start(api.ReleaseIn{Module: "crm", Place: &api.PlaceIn{Module: "crm"}}), api.ReleaseSucceeded)
	reconciletest.Do(l.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "developer", Grants: []api.Grant{{Role: "deployer", Scope: "module/crm"}}})
	developer := l.As("developer")
	release := func(in api.ReleaseIn, version string, replicas int) {
		t.Helper()
		in.Module = "crm"
		plan, err := api.ReleasePreview.Do(t.Context(), developer, in)
		l.check(err)
		in.Hash = plan.Hash
		started, err := api.ReleaseStart.Do(t.Context(), developer, in)
		l.check(err)
		l.finish(started.ID, api.ReleaseSucceeded)
		if got := l.versions("crm"); strings.Count(got, "="+version) != replicas {
			t.Errorf("versions = %q, want %d replicas of version %s", got, replicas, version)
		}
		finished, err := api.ReleaseWatch.Do(t.Context(), developer, api.ReleaseWatchIn{ID: started.ID})
		l.check(err)
		for _, step := range append(plan.Steps, finished.Steps...) {
			if step.Module == "db" {
				t.Errorf("step %+v names the provider", step)
			}
		}
	}
	l.build("crm", "2")
	release(api.ReleaseIn{}, "2", 1)
	release(api.ReleaseIn{Kind: api.ReleaseScale, Place: &api.PlaceIn{Module: "crm", Replicas: new(3)}}, "2", 3)
	release(api.ReleaseIn{Kind: api.ReleaseRollback}, "1", 3)
}

func TestMaintainerGivesAModuleOnlyTheDefaultPlacement(t *testing.T) {
	l := newLab(t)
	l.Hold(reconciletest.Result(reconciletest.Manifest("crm", "1", nil)))
	maintainer := api.Grant{Role: "maintainer", Scope: "module/crm"}
	for _, c := range []struct {
		name    string
		grants  []api.Grant
		place   api.PlaceIn
		allowed bool
	}{
		{name: "deployer", grants: []api.Grant{{Role: "deployer", Scope: "module/crm"}}},
		{name: "has-a-tenant", grants: []api.Grant{maintainer, {Role: "maintainer", Scope: "tenant/a"}}},
		{name: "chooses-a-pool", grants: []api.Grant{maintainer}, place: api.PlaceIn{Pool: "gpu"}},
		{name: "takes-a-node", grants: []api.Grant{maintainer}, place: api.PlaceIn{Wanted: &api.Wanted{WholeNode: true}}},
		{name: "maintainer", grants: []api.Grant{maintainer}, allowed: true},
	} {
		reconciletest.Do(l.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: c.name, Grants: c.grants})
		c.place.Module = "crm"
		started, err := api.ReleaseStart.Do(t.Context(), l.As(c.name), api.ReleaseIn{Module: "crm", Place: &c.place})
		if c.allowed {
			l.check(err)
			l.finish(started.ID, api.ReleaseSucceeded)
		} else if refusal := (*api.Error)(nil); !errors.As(err, &refusal) || refusal.Code != api.CodeForbidden {
			t.Errorf("%s: error = %v, want a refusal", c.name, err)
		}
	}
}
