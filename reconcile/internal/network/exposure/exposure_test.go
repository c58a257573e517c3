package exposure

import (
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// shippedMesh has Mesh's postgres on n1, and a consumer on n2.
func shippedMesh(t *testing.T, legacy bool) compose.Mesh {
	mesh := compose.Mesh{
		LegacyDefaults: legacy, Nodes: []compose.Node{{Name: "n1", Address: "10.0.0.1"}, {Name: "n2", Address: "10.0.0.2"}},
		Manifests:   map[string]compose.Manifest{"shop": {Document: schema.Manifest{Requires: []schema.Requirement{{Name: "postgresql"}}}}},
		Assignments: []compose.Assignment{{Module: "shop", Node: "n2"}},
	}
	text, err := os.ReadFile("../../../../modules/postgres/module.json")
	if err != nil {
		t.Fatal(err)
	}
	module, err := schema.ParseModule("postgres", text)
	if err != nil {
		t.Fatal(err)
	}
	mesh.Manifests["postgres"] = compose.Manifest{Document: schema.Manifest{Settings: module.Settings, Claims: module.Claims, Provides: module.Provides}}
	mesh.Assignments = append(mesh.Assignments, compose.Assignment{Module: "postgres", Node: "n1", Settings: map[string]string{}})
	return mesh
}

func fixes(mesh compose.Mesh) (commands []string) {
	for _, finding := range check(mesh) {
		commands = append(commands, finding.Fix)
	}
	return commands
}

func TestNewInstallationHasNoFindings(t *testing.T) {
	if got := check(shippedMesh(t, false)); len(got) > 0 {
		t.Errorf("findings = %+v, want none", got)
	}
}

func TestFixesSetValidSettingsAndClearTheFindings(t *testing.T) {
	mesh := shippedMesh(t, true)
	got, want := fixes(mesh), []string{
		"mesh assign postgres --node n1 --set tls=on && mesh deploy postgres --no-build && mesh deploy shop --keep-build && " +
			"mesh assign postgres --node n1 --set tls=required && mesh deploy postgres --no-build",
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("fixes = %q, want %q", got, want)
	}
	for command := range strings.SplitSeq(strings.Join(got, " && "), " && ") {
		if words := strings.Fields(command); words[1] == "assign" {
			a := mesh.Assignments[slices.IndexFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == words[2] })]
			name, value, _ := strings.Cut(words[6], "=")
			a.Settings[name] = value
			if err := compose.CheckSettings(mesh.Manifests[a.Module].Document.Settings, a.Settings); err != nil {
				t.Errorf("%s: %v", command, err)
			}
		}
	}
	if got := check(mesh); len(got) > 0 {
		t.Errorf("findings after the fixes = %+v, want none", got)
	}
}

func TestFixUpdatesModuleThatLacksTheSetting(t *testing.T) {
	mesh := shippedMesh(t, false)
	old := mesh.Manifests["postgres"]
	old.Document.Settings = maps.Clone(old.Document.Settings)
	delete(old.Document.Settings, "tls")
	mesh.Assignments[1].Pinned = &old
	const want = "mesh build postgres && mesh assign postgres --node n1 --set tls=on --latest && mesh deploy postgres --no-build && "
	if got := fixes(mesh); len(got) != 1 || !strings.HasPrefix(got[0], want) {
		t.Errorf("fixes = %q, want one that starts with %q", got, want)
	}
}
