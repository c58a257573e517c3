package iam_test

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// needsMoreThanTheModule lists the methods that name a module but refuse its administrator, with the reason.
// docs/reference/access.md lists their commands.
var needsMoreThanTheModule = map[string]string{
	api.AssignmentAdd.Path():          "chooses a node",
	api.AssignmentRemove.Path():       "chooses a node",
	api.VolumeRemove.Path():           "chooses a node",
	api.VolumeRemoveWithBackup.Path(): "chooses a node",
	api.NodeDrain.Path():              "chooses a node",
	api.OperationDrain.Path():         "chooses a node",
	api.NodeDrainPreview.Path():       "describes a node",
	api.BackupMove.Path():             "chooses a node or a provider",
	api.BackupAdopt.Path():            "chooses a node or a provider",
	api.PlacementPut.Path():           "chooses a pool",
	api.PlacementExplain.Path():       "describes the nodes of a pool",
	api.ReservationCreate.Path():      "chooses a pool",
	api.ModuleGrantChange.Path():      "gives root on a node",
	api.RouteShare.Path():             "opens another module's host name",
}

func TestMethodsThatNameAModuleAdmitItsAdministrator(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 6)
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "limited", Grants: []api.Grant{{Role: "admin", Scope: "module/" + ownModule}}})
	m.Host.Leave() // long polls return at once
	methods, unseen := requestFields(t, m), maps.Clone(needsMoreThanTheModule)
	for _, route := range slices.Sorted(maps.Keys(methods)) {
		request := map[string]any{"module": ownModule, "modules": []string{ownModule}, "target": ownModule}
		maps.DeleteFunc(request, func(field string, _ any) bool { return !slices.Contains(methods[route], field) })
		if len(request) == 0 {
			continue
		}
		delete(unseen, route)
		m.DropQueuedWork()
		body, _ := json.Marshal(request)
		_, err := m.As("limited").Post(t.Context(), route, body)
		switch reason, listed := needsMoreThanTheModule[route]; {
		case isForbidden(err) && !listed:
			t.Errorf("%s %s: %v; give the method Options.Resources, or list it with a reason", route, body, err)
		case !isForbidden(err) && listed:
			t.Errorf("%s %s: error = %v, want a refusal because it %s", route, body, err, reason)
		}
	}
	if len(unseen) > 0 {
		t.Errorf("these listed methods name no module: %v", unseen)
	}
}

func isForbidden(err error) bool {
	var refusal *api.Error
	return errors.As(err, &refusal) && refusal.Code == api.CodeForbidden
}

func TestMaintainerNamesOnlyItsModule(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	m.Source("shop", "1")
	m.Source("payroll", "1")
	reconciletest.Do(m, api.DomainAdd, api.Domain{Module: "payroll", Host: "taken.example.org"})
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{{Role: "maintainer", Scope: "module/shop"}}})
	ctx, ci, free := t.Context(), m.As("ci"), api.Domain{Module: "shop", Host: "free.example.org"}

	listed, err := api.DomainAdd.Do(ctx, ci, free)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(listed.Domains, []api.Domain{free}) {
		t.Errorf("domains = %+v, want only %+v", listed.Domains, free)
	}
	for _, c := range []struct {
		name, want string
		err        error
	}{
		{"take another module's name", "already in use", errorOnly(api.DomainAdd.Do(ctx, ci, api.Domain{Module: "shop", Host: "taken.example.org"}))},
		{"remove another module's name", "neither an added", errorOnly(api.DomainRemove.Do(ctx, ci, api.Domain{Module: "shop", Host: "taken.example.org"}))},
		{"set the default domain", "on the whole mesh: its role is limited to module/shop",
			errorOnly(api.DomainDefault.Do(ctx, ci, api.DomainDefaultIn{Domain: "example.org"}))},
		{"open the previews", "on the whole mesh", errorOnly(api.RouteUnprotect.Do(ctx, ci, api.RouteSelector{Target: "shop", Previews: true}))},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) || strings.Contains(c.err.Error(), "payroll") {
			t.Errorf("%s: error = %v, want %q without the other module's name", c.name, c.err, c.want)
		}
	}
}
