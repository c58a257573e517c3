package delivery

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestLimitBlockedExplainsOnlyTheModulesOwnVolumes(t *testing.T) {
	for _, c := range []struct {
		name, module, volume string
		shown                bool
	}{
		{"own volume", "shop", "data", true},
		{"database on another provider", "shop", "", false},
		{"volume of a dependency", "search", "data", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			original := api.Blocked{Module: c.module, Reason: compose.DataElsewhere, Volume: c.volume, Message: "details", Remedy: "command"}
			blocked := []api.Blocked{original}
			LimitBlocked(extension.Scope{Limited: true, Resources: map[extension.Resource]bool{{Type: "module", ID: "shop"}: true}}, blocked)
			if shown := blocked[0] == original; shown != c.shown {
				t.Errorf("explanation = %+v, shown = %t; want %t", blocked[0], shown, c.shown)
			}
		})
	}
}
