package state

import (
	"cmp"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestOverridesAreComparedByTheirEffect(t *testing.T) {
	t.Parallel()
	config := func(value string) schema.MeshOverride {
		return schema.MeshOverride{Settings: map[string]string{"v": value}}
	}
	a, b, web := config("a"), config("b"), schema.MeshPlacement{Module: "web", Replicas: 3}
	replicas := replicaConfigs{"n1": b, "n2": a, "n3": a}
	current := snapshot{placements: []schema.MeshPlacement{replicas.export(web)}, replicas: map[string]replicaConfigs{"web": replicas}}
	current.oldest = replicaConfigs{"web": b}
	for name, c := range map[string]struct {
		base      string
		overrides replicaConfigs
		want      string
	}{
		"as exported":            {"a", current.placements[0].Overrides, ""},
		"another base":           {"b", replicaConfigs{"n2": a, "n3": a}, ""},
		"all overridden":         {"c", replicas, ""},
		"node without a replica": {"a", replicaConfigs{"n1": b, "n4": b}, ""},
		"override removed":       {"a", nil, "no overrides.n1.settings.v (was b)"},
		"first release's export": {"b", nil, ""},
		"no overrides wanted":    {"b", replicaConfigs{}, "no overrides.n2.settings.v (was a), no overrides.n3.settings.v (was a)"},
		"empty override":         {"a", replicaConfigs{"n1": b, "n2": {}}, "overrides.n2={}"},
		"base changed":           {"c", replicaConfigs{"n1": b}, "settings.v=c (was a)"},
	} {
		web.Settings, web.Overrides = config(c.base).Settings, c.overrides
		file := schema.Mesh{Placements: []schema.MeshPlacement{web}}
		got := cmp.Or(computeChanges(current, file, newOwnership(appliedState{}, "", file)).summary...).Detail
		if got != c.want {
			t.Errorf("%s: change = %q, want %q", name, got, c.want)
		}
	}
}

func TestPreviewsAreNeitherExportedNorPruned(t *testing.T) {
	t.Parallel()
	const module = "web-preview-a"
	current := snapshot{transient: []string{module}, stopped: []string{module}, placements: []schema.MeshPlacement{{Module: module, Replicas: 1}}}
	exported := current.toMeshDocument()
	if len(exported.Placements)+len(exported.Stopped) > 0 {
		t.Errorf("export = %+v, want no preview", exported)
	}
	for _, document := range []schema.Mesh{exported, {Placements: current.placements}} {
		if changes := computeChanges(current, document, newOwnership(appliedState{}, "", document)).summary; len(changes) > 0 {
			t.Errorf("changes = %+v, want none", changes)
		}
	}
}

func TestEmptyOverridesDifferFromOmittedOnes(t *testing.T) {
	t.Parallel()
	document, err := schema.ParseMesh("mesh.json", []byte(`{"schema": 1, "placements": [
		{"module": "a", "replicas": 2, "overrides": {}}, {"module": "b", "replicas": 2}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"{}", ""} { // the catalogue stores a watched file after encoding it again
		if got := flatten(document.Placements[i])["overrides"]; got != want {
			t.Errorf("encoded overrides of placement %d = %q, want %q", i, got, want)
		}
	}
}
