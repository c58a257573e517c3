package releases_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

type pluginWorkflows struct{ calls []string }

func (p *pluginWorkflows) Start(_ context.Context, _ pgx.Tx, kind string, _ any) (string, error) {
	p.calls = append(p.calls, "start "+kind)
	return "1", nil
}

func (p *pluginWorkflows) Abort(_ context.Context, _ pgx.Tx, id string) error {
	p.calls = append(p.calls, "abort "+id)
	return nil
}

func TestPluginSharesWorkflowsPort(t *testing.T) {
	l := newLab(t)
	plugin := &pluginWorkflows{}
	l.Stop()
	l.Config.Plugins = append(l.Config.Plugins, extension.Plugin("flows", extension.Extension{Gives: extension.Ports{Workflows: plugin}}))
	l.Start()
	push := l.push(nodeNames...)
	l.Transact(func(tx pgx.Tx) error {
		workflows := l.Host.Context().Workflows
		id, err := workflows.Start(t.Context(), tx, api.WorkflowRelease, "the plugin's own input") // kind and ID both collide
		return errors.Join(err, workflows.Abort(t.Context(), tx, id))
	})
	l.finish(push.Release, api.ReleaseSucceeded)
	if want := []string{"start release", "abort 1"}; !slices.Equal(plugin.calls, want) {
		t.Errorf("plugin calls = %v, want %v", plugin.calls, want)
	}
}
