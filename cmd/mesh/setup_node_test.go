package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestJoinReleasesTheDeployedHostOnlyOnTheNewNode(t *testing.T) {
	m := newShopMesh(t)
	buildHost := func(version string) {
		m.Hold(builtResult("host", version, func(m *schema.Manifest) { m.Resources[0].Env = map[string]string{"VERSION": version} }))
	}
	buildHost("1")
	m.change("assign host --node n1", "")
	m.change("deploy host --no-build", "")
	buildHost("2")
	m.change("assign host --node n3", "")

	setup := &serverSetup{app: &app{stderr: t.Output(), getenv: m.getenv, timeout: testenv.Timeout}, join: "n2"}
	var err error
	if setup.client, err = setup.newClient(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer setup.client.Close()
	if err := setup.addHostModule(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.locked(func() {
		for node, want := range map[string]string{"n1": "1", "n2": "1", "n3": ""} {
			if got := m.running[node]["host/run"]; got != want {
				t.Errorf("version of host on %s = %q, want %q", node, got, want)
			}
		}
	})
}
