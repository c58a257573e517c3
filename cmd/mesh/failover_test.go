package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestChangeWithALostResponseIsAppliedOnce(t *testing.T) {
	m := reconciletest.New(t)
	m.Join("n1")
	var lost atomic.Bool
	handler, endpoint := m.Handler(), newControllerEndpoint(t, "127.0.0.1")
	o := endpoint.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.NodeForget.Path() && !lost.Swap(true) {
			handler.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", o.file.Token) })
	controllers := []string{testenv.Blackhole(t), endpoint.listener.Addr().String()}
	reconciletest.Do(m, api.EndpointsSet, api.EndpointsSetIn{Controllers: &controllers})

	o.run("node", "ls").wantExit(exitDone)
	if file, err := apiclient.ReadContext(o.context); err != nil || !slices.Equal(strings.Fields(file.Addresses), controllers) {
		t.Fatalf("context = %q, %v; want the addresses %q", file.Addresses, err, controllers)
	}
	o.run("node", "forget", "n1", "-y").wantExit(exitDone) // a second run of the handler would not find the node
	if !lost.Load() {
		t.Error("no response was lost")
	}
	o.run("operator", "add", "ben", "--role", "viewer", "--out", filepath.Join(t.TempDir(), "ben.json")).wantExit(exitDone) // accepts no idempotency key
}

func TestLongJoinedHostFollowsChangedAddresses(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	controllers := []string{j.Config.Address}
	reconciletest.Do(j.Mesh, api.EndpointsSet, api.EndpointsSetIn{Controllers: &controllers})
	token, err := api.ParseJoinToken(j.newJoinArgs("n2")[1])
	if err != nil {
		t.Fatal(err)
	}
	token.URL = "https://" + testenv.Blackhole(t) // the controller that issued the token has lost power
	host := j.newHostMachine()
	host.run("join", token.String()).wantExit(0)

	// The registry in use is dead, and only the one that shares its storage responds.
	j.Uses(reconcile.Registry{URL: "https://" + testenv.Blackhole(t), Fingerprint: "sha256:00"})
	j.Uses(reconcile.Registry{Node: "n2", URL: j.store.URL, Fingerprint: j.store.Fingerprint})
	broker := schema.Broker{Addresses: j.Broker.Host, CA: j.Broker.CA}
	_, err = api.EndpointsSet.Do(t.Context(), j.Mesh, api.EndpointsSetIn{Broker: &broker})
	if problem := (*api.Error)(nil); !errors.As(err, &problem) || problem.Code != api.CodeInvalidInput {
		t.Fatalf("leaving out the controller's broker: error = %v, want INVALID_INPUT", err)
	}
	broker.Addresses, broker.Fingerprint = broker.Addresses+" "+j.Config.BrokerAddress, j.Broker.Fingerprint
	reconciletest.Do(j.Mesh, api.EndpointsSet, api.EndpointsSetIn{Broker: &broker, Registries: &[]string{"foundation", "n2"}})
	j.assignSiteModule("n2", "first")
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")

	host.run("stop").wantExit(0)
	j.brokerRelay.Cut() // the address that the host joined with
	host.run("join", token.String()).wantExit(0).wantStdout("the controller is receiving this node's reports")
	j.assignSiteModule("n2", "second")
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	if text := host.readFile("srv/site/index.html"); text != "second" {
		t.Errorf("index.html = %q, want second", text)
	}

	// Removing the dead registry makes the other one the registry in use.
	reconciletest.Do(j.Mesh, api.EndpointsSet, api.EndpointsSetIn{Registries: &[]string{"n2"}})
	if used := j.RegistryInUse(); used.Node != "n2" {
		t.Errorf("registry in use = %+v, want that of n2", used)
	}
}
