package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/machines"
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

	setup := &machines.ServerSetup{App: &cli.App{Stderr: t.Output(), Getenv: m.getenv, Timeout: testenv.Timeout}, Join: "n2"}
	var err error
	if setup.Client, err = setup.NewClient(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer setup.Client.Close()
	if err := setup.AddHostModule(t.Context()); err != nil {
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

func TestJoinAfterNewKeysFailsOnlyForItsOwnNode(t *testing.T) {
	m := newShopMesh(t)
	m.locked(func() { m.broken = "n2" })
	m.change("assign shop --node n2", "")
	m.run("push", "n2", "-y")

	for join, wantFailure := range map[string]bool{"n2": true, "n3": false} {
		t.Run(join, func(t *testing.T) {
			var stderr strings.Builder
			setup := &machines.ServerSetup{App: &cli.App{Stderr: &stderr, Getenv: m.getenv, Timeout: testenv.Timeout}, Join: join}
			var err error
			if setup.Client, err = setup.NewClient(t.Context()); err != nil {
				t.Fatal(err)
			}
			defer setup.Client.Close()
			if _, err := setup.AwaitCredentials(t.Context()); (err != nil) != wantFailure {
				t.Errorf("error = %v, want a failure: %t", err, wantFailure)
			}
			if warned := strings.Contains(stderr.String(), "warning: n2: "); warned == wantFailure {
				t.Errorf("stderr = %q, want a warning about n2: %t", &stderr, !wantFailure)
			}
		})
	}
}
