package compose_test

import (
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// composeShipped composes the shipped postgres and broker modules and a consumer, and returns the resources by ID.
func composeShipped(t *testing.T, legacy bool) map[string]schema.Resource {
	t.Helper()
	image := "modules/any@" + schema.Digest(nil)
	documents := map[string]schema.Manifest{"shop": {
		Requires:  []schema.Requirement{{Name: "postgresql"}},
		Resources: []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: image, Env: map[string]string{"PGSSLMODE": "verify-full"}}},
	}}
	input := compose.Input{Node: "n1", DatabaseCA: "the CA", Mesh: compose.Mesh{
		LegacyDefaults: legacy, Manifests: map[string]compose.Manifest{},
		Nodes: []compose.Node{{Name: "n1", Address: "10.0.0.1"}},
	}}
	for _, name := range []string{"postgres", "broker"} {
		text, err := os.ReadFile("../../modules/" + name + "/module.json")
		if err != nil {
			t.Fatal(err)
		}
		module, err := schema.ParseModule(name, text)
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range module.Resources {
			if r.RunsImage() {
				module.Resources[i].Artifact, module.Resources[i].Image = "", image
			}
		}
		documents[name] = schema.Manifest{Settings: module.Settings, Provides: module.Provides, Resources: module.Resources, OwnSecrets: module.OwnSecrets}
		for secret := range module.OwnSecrets {
			input.Secrets = append(input.Secrets, compose.Secret{Module: name, Name: secret, Given: true})
		}
	}
	for name, document := range documents {
		input.Mesh.Manifests[name] = compose.Manifest{Digest: schema.Digest([]byte(name)), Document: document}
		input.Mesh.Assignments = append(input.Mesh.Assignments, compose.Assignment{Module: name, Node: "n1"})
	}
	out, err := compose.Compose(input)
	if err != nil || len(out.Blocked) > 0 {
		t.Fatalf("error = %v, blocked = %+v", err, out.Blocked)
	}
	resources := map[string]schema.Resource{}
	for _, r := range out.Declaration.Resources {
		resources[r.ID] = r
	}
	return resources
}

func TestUpgradedMeshGetsSafeDefaultsExceptDatabaseTLS(t *testing.T) {
	fresh, upgraded := composeShipped(t, false), composeShipped(t, true)
	for name, c := range map[string]struct{ got, want any }{
		"new broker's ports": {
			fresh["broker/server"].Ports, []schema.Port{{Container: 5671, Address: "10.0.0.1"}, {Container: 15671, Address: "127.0.0.1"}},
		},
		"upgraded broker's ports":   {upgraded["broker/server"].Ports, fresh["broker/server"].Ports},
		"database server":           {fresh["postgres/server"], upgraded["postgres/server"]},
		"new server requires TLS":   {slices.Contains(fresh["postgres/provisioner"].Command, "required"), true},
		"upgraded consumer's env":   {upgraded["shop/web"].Env, map[string]string{"PGSSLMODE": "verify-full"}},
		"upgraded consumer's files": {len(upgraded["shop/web"].Files), 0},
		"consumer's own variable":   {fresh["shop/web"].Env["PGSSLMODE"], "verify-full"},
		"new consumer's CA": {
			fresh["shop/web"].Files, []schema.ContainerFile{{Target: fresh["shop/web"].Env["NODE_EXTRA_CA_CERTS"], Content: new("the CA")}},
		},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s = %+v, want %+v", name, c.got, c.want)
		}
	}
}

func TestUpgradedBrokerStaysReachableForControllerOnAnotherNode(t *testing.T) {
	declared := map[string]schema.Setting{"address": {Type: "string"}, "management-address": {Type: "string"}}
	mesh := compose.Mesh{
		LegacyDefaults: true, Nodes: []compose.Node{{Name: "n1", Address: "10.0.0.1"}, {Name: "n2", Address: "10.0.0.2"}},
		Manifests:   map[string]compose.Manifest{"broker": {Document: schema.Manifest{Settings: declared}}},
		Assignments: []compose.Assignment{{Module: "broker", Node: "n1"}, {Module: "controller", Node: "n2"}},
	}
	if got, err := mesh.Settings(mesh.Assignments[0]); err != nil || got["management-address"] != "10.0.0.1" {
		t.Errorf("settings = %v, %v; want management-address=10.0.0.1", got, err)
	}
}

func TestSafeDefaultsSkipModulesThatOnlyShareAName(t *testing.T) {
	for _, c := range []struct{ module, setting, kind, value string }{{"broker", "address", "string", "1"}, {"postgres", "tls", "boolean", "true"}} {
		declared := map[string]schema.Setting{c.setting: {Type: c.kind, Default: []byte(c.value)}}
		mesh := compose.Mesh{
			Nodes:     []compose.Node{{Name: "n1", Address: "10.0.0.1"}},
			Manifests: map[string]compose.Manifest{c.module: {Document: schema.Manifest{Settings: declared}}},
		}
		if got, err := mesh.Settings(compose.Assignment{Module: c.module, Node: "n1"}); err != nil || got[c.setting] != c.value {
			t.Errorf("settings of %s = %v, %v; want %s=%s", c.module, got, err, c.setting, c.value)
		}
	}
}

func TestConsumerKeepsTLSWhileProviderHasInvalidSetting(t *testing.T) {
	mesh := compose.Mesh{
		Nodes: []compose.Node{{Name: "n1", Address: "10.0.0.1"}, {Name: "n2", Address: "10.0.0.2"}},
		Manifests: map[string]compose.Manifest{
			"shop": {Document: schema.Manifest{Requires: []schema.Requirement{{Name: "postgresql"}}}},
			"postgres": {Document: schema.Manifest{
				Provides: []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432}},
				Settings: map[string]schema.Setting{"tls": {Type: "string"}, "max_connections": {Type: "integer"}},
			}},
		},
		Assignments: []compose.Assignment{
			{Module: "postgres", Node: "n1", Settings: map[string]string{"max_connections": "many"}}, {Module: "shop", Node: "n2"},
		},
	}
	if got := compose.Resolve(mesh, "n2").Modules[0].Bindings["postgresql"]; !got.TLS {
		t.Errorf("binding = %+v, want TLS", got)
	}
}
