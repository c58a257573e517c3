package host

import (
	"crypto/ed25519"
	"encoding/json"
	"log/slog"
	"os"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// A reconcile pass that changes something sends a report immediately. A pass that changes nothing sends none;
// the next report is the periodic one.
func TestOnlyChangesTriggerReports(t *testing.T) {
	t.Parallel()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	h, err := Open(Config{Mesh: "test", Node: "n1", DeclarationKey: public}, NewLayout(root), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	body := singleFileDeclaration(t, key, 1)
	reportRequested := func() bool {
		requested := len(h.reportDue)+len(h.resultDue) > 0
		h.reportDue, h.resultDue = make(chan struct{}, 1), make(chan struct{}, 1)
		return requested
	}
	converge := func() {
		t.Helper()
		if outcome, cause, err := h.Converge(t.Context()); err != nil || outcome != OutcomeApplied {
			t.Fatalf("Converge = %s (%s), %v; want applied", outcome, cause, err)
		}
	}
	if err := h.Accept("declaration.json", body); err != nil || !reportRequested() {
		t.Fatalf("Accept = %v; want it to succeed and trigger a report", err)
	}
	if converge(); !reportRequested() {
		t.Error("the first pass did not trigger a report")
	}
	if converge(); reportRequested() {
		t.Error("a pass without changes triggered a report")
	}
	if err := os.Remove(root + "/etc/mesh/m/f"); err != nil {
		t.Fatal(err)
	}
	if h.Observe(t.Context()); !reportRequested() {
		t.Error("a deleted file did not trigger a report")
	}
}

// A controller restored from a backup starts a new epoch and reuses generation numbers. The host must not
// report a new declaration as applied just because it applied the same number in the old epoch.
func TestNewEpochResetsAppliedGeneration(t *testing.T) {
	t.Parallel()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	h, err := Open(Config{Mesh: "test", Node: "n1", DeclarationKey: public}, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for epoch := range int64(2) {
		if err := h.Accept("declaration.json", singleFileDeclaration(t, key, epoch+1)); err != nil {
			t.Fatal(err)
		}
		if s := h.node.snapshotState(); s.Epoch != epoch+1 || s.Seen != 1 || s.Applied != 0 {
			t.Errorf("applied, seen, epoch = %d, %d, %d; want 0, 1, %d", s.Applied, s.Seen, s.Epoch, epoch+1)
		}
		if outcome, cause, err := h.Converge(t.Context()); err != nil || outcome != OutcomeApplied || h.node.snapshotState().Applied != 1 {
			t.Fatalf("Converge = %s (%s), %v, generation %d; want generation 1 applied", outcome, cause, err, h.node.snapshotState().Applied)
		}
	}
}

// singleFileDeclaration returns a signed declaration of one file, as generation 1 of an epoch.
func singleFileDeclaration(t *testing.T, key ed25519.PrivateKey, epoch int64) []byte {
	t.Helper()
	content := "as declared"
	d := schema.Declaration{
		Schema: schema.Version, Node: "n1", Epoch: epoch, Generation: 1, Modules: map[string]string{},
		Resources: []schema.Resource{{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: &content}},
		Host:      schema.HostSection{Config: map[string]json.RawMessage{}, Telemetry: map[string]json.RawMessage{}, Access: map[string]json.RawMessage{}},
		Devices:   schema.DeviceSection{Assignments: []json.RawMessage{}},
		Instances: []json.RawMessage{}, Site: schema.SiteSection{CacheImages: []string{}},
	}
	var err error
	if d.Hash, err = schema.HashDeclaration(d); err != nil {
		t.Fatal(err)
	}
	if err := pki.SignDeclaration(key, &d); err != nil {
		t.Fatal(err)
	}
	body, err := json.Marshal(d)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestReportSuitsThisControllerAndThePreviousOne(t *testing.T) {
	t.Parallel()
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	h, err := Open(Config{Mesh: "test", Node: "n1", DeclarationKey: public}, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	report := h.Report(t.Context())
	if got := report.Protocol(); got != schema.Protocol {
		t.Errorf("protocol = %d, want %d", got, schema.Protocol)
	}
	for _, want := range []string{"applications", "releases", "route-passwords", "shared-paths", "extra-databases", "backups"} {
		if !slices.Contains(report.Capabilities, want) {
			t.Errorf("capabilities = %q, want %s for the controller of release 0.6", report.Capabilities, want)
		}
	}
}
