package widgets_test

import (
	"testing"

	widgets "example.org/plugin-widgets"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestWidgetsSurviveBackupAndRestore(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t, func(c *reconcile.Config) { c.Plugins = []extension.Extension{widgets.Plugin()} })
	m.Join("n1")
	poke := func(id string) {
		reconciletest.Do(m, widgets.Poke.At(widgets.ID), widgets.PokeIn{TenantID: "a", WidgetID: id})
	}

	poke("before")
	restore := m.Backup("n1")
	poke("lost")
	restore()
	poke("after")

	var ids string
	err := m.Pool.QueryRow(t.Context(), `SELECT string_agg(id, ' ' ORDER BY id) FROM mesh.plg_acme_widgets`).Scan(&ids)
	if err != nil || ids != "after before" {
		t.Errorf("widgets = %q, %v; want after and before", ids, err)
	}
	reconciletest.Until(t, "both widgets are counted", func() bool {
		return reconciletest.Do(m, widgets.Count.At(widgets.ID), widgets.CountIn{TenantID: "a"}).Widgets == 2
	})
	var events int
	err = m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.outbox WHERE type = 'acme.widgets-restored'`).Scan(&events)
	if err != nil || events != 1 {
		t.Errorf("restore events = %d, %v; want 1", events, err)
	}
}
