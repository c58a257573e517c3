package releases_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (l *lab) viewerOf(module string) api.Caller {
	reconciletest.Do(l.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "viewer", Grants: []api.Grant{{Role: "viewer", Scope: "module/" + module}}})
	return l.As("viewer")
}

func TestReleaseEventsHideAProvidersErrorFromLimitedViewers(t *testing.T) {
	l := newLab(t)
	l.broken = "n4 db=1"
	l.runUntil(l.deploy("shop"), -1)
	message := func(caller api.Caller) string {
		var out api.EventListOut
		reconciletest.Until(t, "the event can be read", func() bool {
			var err error
			out, err = api.EventList.Do(t.Context(), caller, api.EventListIn{Types: []string{"release.failed", "release.rolled-back"}})
			l.check(err)
			return len(out.Events) > 0
		})
		var data struct{ Message string }
		l.check(json.Unmarshal(out.Events[0].Data, &data))
		return data.Message
	}
	if got, want := message(l), "could not prepare db on n4: db/run: unhealthy"; got != want {
		t.Errorf("an administrator's message = %q, want %q", got, want)
	}
	if got := message(l.viewerOf("shop")); got != "" {
		t.Errorf("a limited viewer's message = %q, want none", got)
	}
}

func TestLimitedViewerSeesWhereItsModuleIsBehind(t *testing.T) {
	l := newDeployedLab(t)
	viewer := l.viewerOf("shop")
	wantBehind := func(want string) {
		t.Helper()
		out, err := api.ModuleBehind.Do(t.Context(), viewer, api.None{})
		l.check(err)
		var got []string
		for _, node := range out.Nodes {
			got = append(got, fmt.Sprint(node.Node, ": ", node.Reasons[0].Message))
		}
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("nodes behind = %q, want %q", got, want)
		}
	}
	l.build("blog", "1")
	l.assign("blog", "n1")
	wantBehind("")
	l.build("shop", "2")
	wantBehind("n1: shop has changes that were not pushed, n2: shop has changes that were not pushed, n3: shop has changes that were not pushed")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	wantBehind("")
}

func TestRolledBackConfigurationIsAProblemUntilItIsWithdrawn(t *testing.T) {
	l := newLab(t)
	l.Source("blog", "1")
	l.Hold(reconciletest.Result(reconciletest.Manifest("blog", "1", func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"theme": {Type: "string"}}
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {}}
		m.Resources[0].Env = map[string]string{"VERSION": "1", "THEME": "${theme}", "KEY": "${secret.key}"}
		reconciletest.Current(m)
	})))
	setTheme := func(theme string) {
		reconciletest.Do(l.Mesh, api.AssignmentAdd, api.AssignIn{Module: "blog", Node: "n1", Settings: map[string]string{"theme": theme}})
	}
	rollBackDeploy := func() {
		id := l.runUntil(l.deploy("blog"), 0).ID
		reconciletest.Do(l.Mesh, api.ReleaseCancel, api.ReleaseRef{ID: id})
		l.finish(id, api.ReleaseRolledBack)
	}
	wantSummary := func(want string) {
		t.Helper()
		l.plans("n1") // waits until the node is composed
		got := reconciletest.Do(l.Mesh, api.ModuleShow, api.ModuleRef{Module: "blog"})
		if got.Summary != want {
			t.Errorf("summary = %q, want %q", got.Summary, want)
		}
	}
	setTheme("light")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)

	setTheme("dark")
	rollBackDeploy()
	wantSummary("blog v2 was rolled back")
	setTheme("light")
	wantSummary("live")

	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "blog", Name: "key"})
	rollBackDeploy()
	wantSummary("blog v3 was rolled back")
}
