package events_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestWebhookRefusesATypeThatNoEventHas(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t, func(c *reconcile.Config) {
		c.Plugins = append(c.Plugins, extension.Plugin("acme", extension.Extension{}))
	})
	if _, err := m.Pool.Exec(t.Context(), `INSERT INTO mesh.outbox (type, tenant, subject, data) VALUES ('widget.poked', '', 'widget/a', '{}')`); err != nil {
		t.Fatal(err)
	}
	for pattern, isRefused := range map[string]bool{
		"relase.failed": true, "releases.failed": true, "release.faild": true, "release": true, "*.failed": true,
		"release.failed": false, "release.*": false, "*": false, "acme.poked": false, "widget.*": false,
	} {
		t.Run(pattern, func(t *testing.T) {
			_, err := api.WebhookAdd.Do(t.Context(), m, api.WebhookAddIn{URL: "http://127.0.0.1:1/hook", Types: []string{"gpu.cleared", pattern}})
			if (err != nil) != isRefused || (isRefused && !api.HasCode(err, api.CodeInvalidInput)) {
				t.Errorf("error = %v, want a refusal: %t", err, isRefused)
			}
		})
	}
}
