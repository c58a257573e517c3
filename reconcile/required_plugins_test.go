package reconcile_test

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestOnlyARollbackOrRestoreStartsWithoutARequiredPlugin(t *testing.T) {
	m := pluginTestMesh{mesh: newMesh(t)}
	m.AddNode("n1")
	check := func(wantFindings []string, want ...api.Plugin) {
		t.Helper()
		if got := reconciletest.Do(m.Mesh, api.PluginList, api.None{}).Plugins; !reflect.DeepEqual(got, append([]api.Plugin{}, want...)) {
			t.Errorf("plugins = %+v, want %+v", got, want)
		}
		var findings []string
		for _, f := range m.Host.SelfCheck(t.Context()).Findings {
			if name, ok := strings.CutPrefix(f.Check, "plugins."); ok {
				findings = append(findings, name)
			}
		}
		if !slices.Equal(findings, wantFindings) {
			t.Errorf("findings = %q, want %q", findings, wantFindings)
		}
	}
	scorer := placement.Scorer{ID: "cool", Score: func(placement.Request, placement.NodeView) float64 { return 1 }}
	rules := extension.Scheduler(placement.Define(placement.Hooks{ID: "rules", Scorers: []placement.Scorer{scorer}}))
	m.Config.Scheduler.Weights = map[string]float64{"cool": 2}
	racks := []extension.Extension{extension.Plugin("racks", extension.Extension{Parts: []extension.Part{rules}})}
	m.restartWith(racks)
	check(nil, api.Plugin{ID: "racks", Loaded: true, Required: true, Parts: []string{"scheduler:rules@1"}})

	m.restartWith(nil) // a rollback
	check([]string{"unknown-scorer", "missing"}, api.Plugin{ID: "racks", Required: true})

	m.Config.Version = "next"
	upgraded, err := reconcile.New(t.Context(), m.Config, slog.New(slog.DiscardHandler))
	m.requireNoError(err)
	expectErrorContaining(t, upgraded.Start(t.Context()), "mesh plugin forget racks")
	m.requireNoError(upgraded.Host.Stop(t.Context()))
	upgraded.Close()

	restore := m.Backup("n1")
	restore()
	check([]string{"unknown-scorer", "missing"}, api.Plugin{ID: "racks", Required: true})

	_, err = api.PluginForget.Do(t.Context(), m, api.PluginRef{ID: "rack"})
	expectErrorContaining(t, err, `no plugin "rack"`)
	m.restartWith(racks)
	reconciletest.Do(m.Mesh, api.PluginForget, api.PluginRef{ID: "racks"})
	m.restartWith(racks) // does not require it again
	m.Config.Version = "later"
	m.restartWith(nil)
	check([]string{"unknown-scorer"})
}
