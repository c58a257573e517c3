package compose

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestProviderWithoutTLSRefusesConsumersAtPublicAddresses(t *testing.T) {
	for _, provision := range []string{"redis", "mysql"} {
		module := "mesh-" + provision
		var provider struct {
			Settings map[string]schema.Setting
			Provides []schema.Provision
		}
		text, err := os.ReadFile("../../modules/" + module + "/module.json")
		if err == nil {
			err = json.Unmarshal(text, &provider)
		}
		if err != nil {
			t.Fatal(err)
		}
		for name, c := range map[string]struct {
			server             Node
			consumer           string
			settings           map[string]string
			rollsBack, refused bool
			lacksSetting       bool
		}{
			"public":          {server: Node{Address: "203.0.113.1"}, consumer: "n2", refused: true},
			"through NAT":     {server: Node{Address: "10.0.0.1", PublicAddress: "db.example.org", Remote: true}, consumer: "n2", refused: true},
			"private network": {server: Node{Address: "10.0.0.1", PublicAddress: "203.0.113.1"}, consumer: "n2"},
			"Tailscale":       {server: Node{Address: "100.70.0.1"}, consumer: "n2"},
			"same node":       {server: Node{Address: "203.0.113.1"}, consumer: "n1"},
			"accepted":        {server: Node{Address: "203.0.113.1"}, consumer: "n2", settings: map[string]string{plaintextSetting: "true"}},
			"rollback":        {server: Node{Address: "203.0.113.1"}, consumer: "n2", rollsBack: true},
			"first build":     {server: Node{Address: "203.0.113.1"}, consumer: "n2", lacksSetting: true, refused: true},
		} {
			c.server.Name = "n1"
			manifest := schema.Manifest{Settings: provider.Settings, Provides: provider.Provides}
			if c.lacksSetting {
				manifest.Settings = nil
				manifest.Resources = []schema.Resource{newContainer("server", map[string]string{"MESH_DATABASE_TOOL": "/" + module})}
			}
			mesh := Mesh{
				RefusePlaintext: !c.rollsBack, Nodes: []Node{c.server, {Name: "n2", Address: "10.0.0.2"}},
				Manifests: map[string]Manifest{
					module: {Document: manifest},
					"app":  {Document: schema.Manifest{Requires: []schema.Requirement{{Name: provision}}}},
				},
				Assignments: []Assignment{{Module: module, Node: "n1", Settings: c.settings}, {Module: "app", Node: c.consumer}},
			}
			modules := Resolve(mesh, c.consumer).Modules
			var remedies string
			for _, blocked := range modules[0].Blocked {
				remedies += blocked.Remedy
			}
			if got := strings.Contains(remedies, "mesh assign "+module+" --node n1 --set public-plaintext=true"); got != c.refused {
				t.Errorf("%s, %s: blocked = %v, want refused = %t", module, name, modules[0].Blocked, c.refused)
			}
		}
	}
}
