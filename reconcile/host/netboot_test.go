package host

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestReportListsCurrentAndPermanentMACs(t *testing.T) {
	t.Parallel()
	current, permanent := net.HardwareAddr{2, 0, 0, 0, 0, 9}, net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}
	for _, link := range []netlink.LinkAttrs{{PermHWAddr: permanent}, {Slave: &netlink.BondSlave{PermHardwareAddr: permanent}}} {
		got := macsOf(net.Interface{HardwareAddr: current}, func(int) (netlink.Link, error) { return &netlink.Device{LinkAttrs: link}, nil })
		if want := []string{current.String(), permanent.String()}; !slices.Equal(got, want) {
			t.Errorf("addresses = %q, want %q", got, want)
		}
	}
	before, _ := net.Interfaces()
	var r schema.Report
	addNetworksToReport(&r)
	after, _ := net.Interfaces() // other tests add and remove bridges
	var reported []string
	if err := json.Unmarshal(r.Inventory[netboot.InventoryMACs], &reported); err != nil {
		t.Fatal(err)
	}
	for _, each := range before {
		mac := each.HardwareAddr.String()
		stayed := slices.ContainsFunc(after, func(i net.Interface) bool { return i.HardwareAddr.String() == mac })
		if stayed && len(each.HardwareAddr) == 6 && !strings.HasPrefix(each.Name, "veth") && !slices.Contains(reported, mac) {
			t.Errorf("addresses = %q, want %s of %s among them", reported, mac, each.Name)
		}
	}
}

func TestHostRelaysOnlyToMeshsOwnSite(t *testing.T) {
	t.Parallel()
	root, err := os.MkdirTemp("", "site") // short enough for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	h, err := Open(Config{Mesh: "test", Node: "n1", DeclarationKey: make([]byte, ed25519.PublicKeySize)}, NewLayout(root), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	login, sealErr := pki.Seal(h.identity.public, "bmc", []byte(`"the login"`))
	payload, encodeErr := json.Marshal(netboot.PowerIn{Login: login})
	fileErr := errors.Join(os.MkdirAll(h.site.sitePath(""), 0o700), os.WriteFile(h.site.sitePath(netboot.StatusFile), []byte(`{"version": 7}`), 0o600))
	listener, err := net.Listen("unix", h.site.sitePath(netboot.SocketFile))
	if err := errors.Join(sealErr, encodeErr, fileErr, err); err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request netboot.Request
		json.NewDecoder(r.Body).Decode(&request)
		w.Write(request.Secret)
	}))
	for resource, isOwn := range map[string]bool{"netboot/server": false, netboot.Resource: true} {
		h.node.declaration = &schema.Declaration{Resources: []schema.Resource{{ID: resource}}}
		result, err := h.site.relayToSite(t.Context(), command.Order{Kind: command.MachinePower.Name, Payload: payload})
		if secret, _ := result.(json.RawMessage); (string(secret) == `"the login"`) != isOwn || (err == nil) != isOwn {
			t.Errorf("with %s: the site received %s, %v; want the login = %t", resource, secret, err, isOwn)
		}
		var r schema.Report
		if h.site.reportNetboot(&r); strings.Contains(string(r.Inventory[netboot.InventoryStatus]), `"version":7`) != isOwn {
			t.Errorf("with %s: inventory = %s, want the status = %t", resource, r.Inventory, isOwn)
		}
	}
}
