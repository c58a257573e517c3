package reconcile_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestRestoreFromAFileGrantsNoApplicationADatabase(t *testing.T) {
	m := newMesh(t)
	m.PushShopWithDatabase(sharingProvider)
	key := m.EnableBackups()
	file := m.WriteBackup()
	m.Stop()

	url, summary := loadIntoNewDatabase(t, file, key)
	summary.Held = append(summary.Held, backupfile.Module{Module: "postgres"}) // as on a first node, where it also stores the mesh's data
	in := reconcile.ResumeInput{
		Config: m.Config, Backup: summary, Epoch: reconcile.NextEpoch(summary, time.Now()), Address: "10.0.0.9",
		Registry: inventory.Registry{URL: "https://10.0.0.9:5000", CA: "-----BEGIN CERTIFICATE-----", Fingerprint: "sha256:aa"},
	}
	in.Config.Database = url
	first, err := reconcile.Resume(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	if first.Declaration.Modules["postgres"] == "" {
		t.Errorf("modules = %v, want postgres", first.Declaration.Modules)
	}
	for _, r := range first.Declaration.Resources {
		if strings.HasPrefix(r.ID, "postgres/grant.") {
			t.Errorf("the first declaration has %s, want no grant", r.ID)
		}
	}
}

// A node receives more pushes after the backup is taken, so its generation is ahead of the restored database.
// The node must still accept declarations from the restored controller, and from then on reject those from
// the old controller.
func TestRestoreSupersedesNewerGenerations(t *testing.T) {
	m := newMesh(t)
	key := m.EnableBackups()
	m.RecordBuilds(newManifest("web", "1", nil))
	n1 := m.AddNode("n1")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	n2 := m.AddNode("n2")
	n2.ConsumeDeclarations()
	m.Assign("web", "n2")
	m.PlanAndPush("n2")
	n2.ReportApplied(n2.NextDeclaration())
	file := m.WriteBackup()
	m.Stop()

	url, summary := loadIntoNewDatabase(t, file, key)
	in := reconcile.ResumeInput{
		Config: m.Config, Backup: summary, Epoch: reconcile.NextEpoch(summary, time.Now()), Address: "10.0.0.9",
		Registry: inventory.Registry{URL: "https://10.0.0.9:5000", CA: "-----BEGIN CERTIFICATE-----", Fingerprint: "sha256:aa"},
	}
	in.Config.Database, in.Config.BrokerAddress = url, "10.0.0.9:5671"
	first, err := reconcile.Resume(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	again, err := reconcile.Resume(t.Context(), in)
	if err != nil || again.Declaration.Hash != first.Declaration.Hash || again.Declaration.Generation != first.Declaration.Generation {
		t.Errorf("second Resume returned a different declaration (error: %v)", err)
	}
	if first.Declaration.Node != "n1" || first.Declaration.Epoch != in.Epoch {
		t.Errorf("first declaration is for %s in epoch %d, want n1 in the new epoch", first.Declaration.Node, first.Declaration.Epoch)
	}

	restored, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	var held int
	err = restored.QueryRow(t.Context(), `SELECT count(*) FROM mesh.lease_expiry WHERE holder <> ''`).Scan(&held)
	if restored.Close(); err != nil || held > 0 {
		t.Errorf("the backed-up controller holds %d leases after the restore, want 0 (error: %v)", held, err)
	}

	m.Config.Database = url
	m.Start()
	defer m.Stop() // stop the controller before test cleanup drops its database
	if state := m.Node("n2"); len(state.Reasons) == 0 || !strings.Contains(state.Reasons[0].Message, "recovered") {
		t.Errorf("n2 is %s with reasons %v, want a reason that mentions the recovery", state.State, state.Reasons)
	}
	n2.Report(func(r *schema.Report) {
		r.Seen, r.Applied, r.AppliedHash, r.Outcome = 50, 50, reconciletest.Digest("newer"), "applied"
	})
	waitUntil(t, "the node's report is stored", func() bool { return m.Node("n2").Applied == 50 })
	if state := m.Node("n2").State; state != api.NodePushed && state != api.NodeBehind {
		t.Errorf("n2 state = %s, want pushed or behind", state)
	}
	// After a restore, the builder must get the new broker's address. Otherwise it could connect to the old
	// broker, which may still be running.
	var sealed schema.Sealed
	var account schema.Credential
	row := m.Pool.QueryRow(t.Context(), `SELECT recipient, info, sealed FROM mesh.secrets WHERE node = 'n1' AND module = 'builder' AND name = 'broker'`)
	if err := row.Scan(&sealed.Recipient, &sealed.Info, &sealed.Data); err != nil {
		t.Fatal(err)
	}
	value, err := pki.Open(n1.Sealing, sealed)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(value, &account); err != nil || !strings.HasSuffix(account.URL, "@10.0.0.9:5671/") {
		t.Errorf("builder broker URL = %s, %v; want 10.0.0.9:5671", account.URL, err)
	}
	if pushed := m.PlanAndPush("n2"); pushed.State != api.NodePushed {
		t.Fatalf("push after the restore = %+v, want pushed", pushed)
	}
	declaration := n2.NextDeclaration()
	for declaration.Epoch != in.Epoch {
		declaration = n2.NextDeclaration()
	}
	body, err := schema.Canonical(declaration)
	if err != nil {
		t.Fatal(err)
	}
	verifier := host.Verifier{Node: "n2", Key: m.Config.DeclarationKey.Public().(ed25519.PublicKey), Epoch: 1, Generation: 50}
	if _, err := verifier.Verify("declaration", body); err != nil {
		t.Errorf("verify declaration of the restored mesh: %v", err)
	}
	verifier.Epoch, verifier.Generation = declaration.Epoch, declaration.Generation
	declaration.Epoch, declaration.Generation = 1, 51
	if err := pki.SignDeclaration(m.Config.DeclarationKey, &declaration); err != nil {
		t.Fatal(err)
	}
	lost, err := schema.Canonical(declaration)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := verifier.Verify("declaration", lost); !errors.Is(err, host.ErrOld) {
		t.Errorf("verify declaration of the old mesh = %v, want ErrOld", err)
	}
	var registry string
	if err := m.Pool.QueryRow(t.Context(), `SELECT url FROM mesh.registries WHERE in_use`).Scan(&registry); err != nil || registry != in.Registry.URL {
		t.Errorf("active registry = %s, %v; want the new machine's", registry, err)
	}
}
