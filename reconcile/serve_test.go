package reconcile_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestServeHTTPSUntilCancelled(t *testing.T) {
	m := newMesh(t)
	token := rand.Text()
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", token) })
	m.Stop()
	authority, err := pki.NewCA("lab")
	if err != nil {
		t.Fatal(err)
	}
	config := m.Config
	if config.Certificate, config.Key, err = authority.Issue("controller", []string{pki.ControllerName}); err != nil {
		t.Fatal(err)
	}
	config.Listen = []string{testenv.FreeAddress(t)}
	controller, err := reconcile.New(t.Context(), config, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer controller.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	served := make(chan error, 1)
	go func() { served <- controller.Serve(ctx) }()

	client := apiclient.New(apiclient.ContextFile{
		Mesh: "lab", URL: "https://" + config.Listen[0], Fingerprint: pki.Fingerprint(authority.Cert), Token: token,
	})
	defer client.Close()
	waitUntil(t, "the controller responds", func() bool {
		version, err := api.SystemVersion.Do(t.Context(), client, api.None{})
		return err == nil && version.Mesh == "lab"
	})
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
	if _, err := api.SystemVersion.Do(t.Context(), client, api.None{}); err == nil {
		t.Error("request succeeded after Serve returned")
	}
}
