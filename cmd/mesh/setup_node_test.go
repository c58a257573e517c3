package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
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

func TestJoinAfterNewKeysFailsOnlyForItsOwnNode(t *testing.T) {
	m := newShopMesh(t)
	m.locked(func() { m.broken = "n2" })
	m.change("assign shop --node n2", "")
	m.run("push", "n2", "-y")

	for join, wantFailure := range map[string]bool{"n2": true, "n3": false} {
		t.Run(join, func(t *testing.T) {
			var stderr strings.Builder
			setup := &serverSetup{app: &app{stderr: &stderr, getenv: m.getenv, timeout: testenv.Timeout}, join: join}
			var err error
			if setup.client, err = setup.newClient(t.Context()); err != nil {
				t.Fatal(err)
			}
			defer setup.client.Close()
			if _, err := setup.awaitCredentials(t.Context()); (err != nil) != wantFailure {
				t.Errorf("error = %v, want a failure: %t", err, wantFailure)
			}
			if warned := strings.Contains(stderr.String(), "warning: n2: "); warned == wantFailure {
				t.Errorf("stderr = %q, want a warning about n2: %t", &stderr, !wantFailure)
			}
		})
	}
}

// failingCaller returns one error for every call.
type failingCaller struct{ err error }

func (c failingCaller) Post(context.Context, string, []byte) ([]byte, error) { return nil, c.err }

func TestReadKeyStatusIgnoresOnlyAMissingMethod(t *testing.T) {
	missing := &api.Error{Code: api.CodeNotFound, Message: "unknown method " + api.KeysShow.Path()}
	if _, err := readKeyStatus(t.Context(), failingCaller{missing}); err != nil {
		t.Errorf("error from an old controller = %v, want nil", err)
	}
	refused := &api.Error{Code: api.CodeForbidden}
	if _, err := readKeyStatus(t.Context(), failingCaller{refused}); !errors.Is(err, refused) {
		t.Errorf("error = %v, want %v", err, refused)
	}
}
