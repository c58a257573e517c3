package builds_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// addSource adds a module.json to the catalogue's tables.
func (m *mesh) addSource(text string) {
	m.t.Helper()
	module, err := schema.ParseModule("module.json", []byte(text))
	if err == nil {
		m.Source(module.Name, "1")
		_, err = m.Pool.Exec(m.t.Context(), `UPDATE catalogue.sources SET document = $2 WHERE module = $1`, module.Name, module)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestOptionalProviderIsMeshsOwnAndBuiltOnlyWhenNeeded(t *testing.T) {
	m := newMesh(t)
	wantBehind := func(want ...string) {
		t.Helper()
		var got []string
		for _, module := range mustCall(m, api.ModuleBehind, api.None{}).Modules {
			got = append(got, module.Module)
		}
		if !slices.Equal(got, want) {
			t.Errorf("behind = %v, want %v", got, want)
		}
	}
	shipped, err := os.ReadFile("../../../../modules/mesh-redis/module.json")
	if err != nil {
		t.Fatal(err)
	}
	m.addSource(string(shipped))
	m.addSource(`{"name": "mesh-mysql"}`) // a user's module
	wantBehind("mesh-mysql")
	m.addSource(`{"name": "shop", "requires": ["redis"]}`)
	wantBehind("mesh-mysql", "mesh-redis", "shop")
	m.addSource(`{"name": "redis", "provides": [{"name": "redis", "scope": "mesh", "port": 6379}]}`)
	wantBehind("mesh-mysql", "redis", "shop")
	edges := mustCall(m, api.ModuleGraph, api.GraphIn{}).Edges
	if len(edges) != 1 || !slices.Equal(edges[0].Providers, []string{"redis"}) {
		t.Errorf("edges = %+v, want only shop's to the user's provider", edges)
	}

	for module, own := range map[string]bool{"mesh-redis": true, "mesh-mysql": false, "redis": false} {
		_, configErr := api.ConfigChange.Do(t.Context(), m, api.ConfigChangeIn{Module: module, Set: map[string]string{"A": "b"}})
		_, removeErr := api.ModuleRemove.Do(t.Context(), m, api.ModuleRemoveIn{Module: module, DryRun: true})
		for _, err := range []error{configErr, removeErr} {
			if (err != nil) != own || strings.Contains(fmt.Sprint(err), "is part of Mesh") != own {
				t.Errorf("%s: error = %v, want a refusal: %t", module, err, own)
			}
		}
		_, err := api.SnapshotPut.Do(t.Context(), m, api.SnapshotPart{Module: module, Digest: schema.Digest(nil), Origin: "laptop", Data: []byte("x")})
		if strings.Contains(fmt.Sprint(err), "one of Mesh's own modules") != own {
			t.Errorf("upload as %s: error = %v, want it refused as Mesh's own: %t", module, err, own)
		}
	}
}
