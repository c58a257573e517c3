package host

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestHostStoresAndReportsNewestIngressTable(t *testing.T) {
	t.Parallel()
	config := Config{Mesh: "test", Node: "n1", DeclarationKey: make([]byte, ed25519.PublicKeySize)}
	h, err := Open(config, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	wantStatus := func(err error, want string) {
		t.Helper()
		var r schema.Report
		h.ingressTable.reportIngress(&r)
		if got := string(r.Inventory[schema.InventoryIngress]); err != nil || got != want {
			t.Fatalf("status = %s, error %v; want %s", got, err, want)
		}
	}
	send := func(version int) error {
		sealed, sealErr := pki.Seal(h.identity.public, "table", fmt.Appendf(nil, `{"version": %d}`, version))
		payload, encodeErr := json.Marshal(command.IngressTableIn{Table: sealed})
		_, err := h.ingressTable.handleIngressTable(t.Context(), command.Order{Payload: payload})
		return errors.Join(sealErr, encodeErr, err)
	}
	wantStatus(nil, "")
	service := schema.Resource{ID: schema.IngressService, Handover: true, Args: []string{"--http=:80", "--https=:8443"}}
	release := &lastGoodRelease{Resources: []lastGoodResource{{Resource: service}}}
	wantStatus(h.releases.saveRelease(schema.IngressModule, release), `{"port":8443,"table":0}`)
	wantStatus(send(5), `{"port":8443,"table":5}`)
	wantStatus(send(4), `{"port":8443,"table":5}`)
	wantStatus(os.RemoveAll(h.ingressClient().Dir), `{"port":8443,"table":0}`)
}
