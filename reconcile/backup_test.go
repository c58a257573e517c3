package reconcile_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/registries"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// enableBackups configures backups and returns the recovery key.
func (m *mesh) enableBackups() backupfile.Key {
	m.t.Helper()
	key, err := backupfile.NewKey()
	if err != nil {
		m.t.Fatal(err)
	}
	mustCall(m, api.BackupKey, api.RecoveryKeyIn{Recipient: key.Recipient()})
	m.Transact(func(tx pgx.Tx) error {
		return backup.KeepInstallation(m.t.Context(), tx, m.Config.DeclarationKey, backup.Installation{
			Node: "n1", Address: "10.0.0.1", Files: map[string][]byte{"genesis/keys/ca.pem": []byte("authority")},
			Identity: map[string][]byte{"identity.key": []byte("mine")},
		})
	})
	return key
}

func (m *mesh) writeBackup() []byte {
	m.t.Helper()
	return m.streamBackup(m.requestBackup())
}

// requestBackup calls the backup method. The snapshot of the database is taken only when the result is streamed.
func (m *mesh) requestBackup() api.File {
	m.t.Helper()
	out, err := m.Host.Invoke(m.t.Context(), extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}, "backups/write", []byte("{}"))
	if err != nil {
		m.t.Fatal(err)
	}
	return out.(api.File)
}

func (m *mesh) streamBackup(write api.File) []byte {
	m.t.Helper()
	var file bytes.Buffer
	if err := write(m.t.Context(), &file); err != nil {
		m.t.Fatal(err)
	}
	return file.Bytes()
}

// loadIntoNewDatabase loads a backup into a new database and returns its URL.
func loadIntoNewDatabase(t *testing.T, file []byte, key backupfile.Key) (string, backupfile.Summary) {
	t.Helper()
	summary, err := backupfile.Verify(bytes.NewReader(file), key)
	if err != nil {
		t.Fatal(err)
	}
	url := testenv.Database(t)
	for range 2 { // the second load simulates a retry after an interruption
		entries, err := backupfile.Open(bytes.NewReader(file), key)
		if err != nil {
			t.Fatal(err)
		}
		databases := reconcile.Databases{Controller: url, Catalogue: url, Superuser: url}
		err = reconcile.LoadBackup(t.Context(), databases, summary, func(ctx context.Context, tx pgx.Tx) error { return backup.Load(ctx, tx, entries) })
		entries.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
	return url, summary
}

// tableChecksums returns each table's row count and checksum. It skips tables that a restore changes, such as
// those with transaction IDs.
func tableChecksums(t *testing.T, pool *store.Pool) map[string]string {
	t.Helper()
	rows, err := pool.Query(t.Context(), `
SELECT schemaname || '.' || tablename FROM pg_tables
WHERE schemaname IN ('mesh', 'catalogue') AND tablename NOT IN ('outbox', 'audit_records', 'changes', 'cursors', 'mesh_migrations', 'backups') ORDER BY 1`)
	if err != nil {
		t.Fatal(err)
	}
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	for _, name := range names {
		var text string
		if err := pool.QueryRow(t.Context(),
			`SELECT count(*) || ' rows ' || coalesce(md5(string_agg(t::text, E'\n' ORDER BY t::text)), '') FROM `+name+` t`).Scan(&text); err != nil {
			t.Fatal(err)
		}
		found[name] = text
	}
	return found
}

func TestBackupContainsEveryRow(t *testing.T) {
	m := newMesh(t)
	key := m.enableBackups()
	m.recordBuilds(newManifest("web", "1", nil), newManifest("odd", "1",
		func(s *schema.Manifest) { s.Description = "a\ttab, a \\N, a\nline, ünï and an emp''ty \"\"" }))
	n1 := m.addNode("n1")
	n1.consumeDeclarations()
	m.addNode("n2")
	m.assign("web", "n1")
	m.planAndPush("n1")
	n1.reportApplied(n1.nextDeclaration())
	requested := m.requestBackup()
	// Stop the reconcilers, so that no row changes after the snapshot. The database connections stay open.
	if err := m.Host.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	file := m.streamBackup(requested)
	m.Stop()
	source, err := store.Open(t.Context(), m.Config.Database)
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	url, summary := loadIntoNewDatabase(t, file, key)
	restored, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	if want := []string{"n1", "n2"}; summary.Node != "n1" || !slices.Equal(summary.Nodes, want) || len(summary.Rebuilt) != 2 {
		t.Errorf("summary = %+v, want nodes n1 and n2 and 2 modules to rebuild", summary)
	}
	original, reloaded := tableChecksums(t, source), tableChecksums(t, restored)
	for name, text := range original {
		// Skip the work queue and lease tables, which change when the controller stops.
		if reloaded[name] != text && !slices.Contains([]string{"mesh.work", "mesh.workers", "mesh.lease_expiry", "mesh.leases"}, name) {
			t.Errorf("restored %s = %s, want %s", name, reloaded[name], text)
		}
	}
	if !strings.HasPrefix(original["mesh.nodes"], "2 rows") || !strings.HasPrefix(original["mesh.declarations"], "1 rows") {
		t.Errorf("source tables = %v, want 2 nodes and 1 declaration", original)
	}
	// Sequences continue from their backed-up values.
	var number int
	if err := restored.QueryRow(t.Context(), `
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n3', '', '', '', '')
RETURNING number`).Scan(&number); err != nil || number != 3 {
		t.Errorf("next node number = %d, %v; want 3", number, err)
	}
}

// Backups are taken while pushes are running. Each must be a consistent snapshot: a node's recorded last push
// must match its newest stored declaration.
func TestLongBackupIsConsistentDuringPushes(t *testing.T) {
	m := newMesh(t)
	key := m.enableBackups()
	m.recordBuilds(newManifest("web", "1", func(s *schema.Manifest) {
		s.Settings = map[string]schema.Setting{"n": {Type: "string", Default: []byte(`"0"`)}}
		s.Resources[0].Env = map[string]string{"N": "${n}"}
	}))
	m.addNode("n1")
	m.addNode("n2")
	ctx, cancel := context.WithCancel(t.Context())
	var pushing sync.WaitGroup
	for _, node := range []string{"n1", "n2"} {
		pushing.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, err := api.AssignmentAdd.Do(ctx, m, api.AssignIn{Module: "web", Node: node, Settings: map[string]string{"n": strconv.Itoa(i)}})
				var plan api.PlanOut
				if err == nil {
					plan, err = api.DeliveryPlan.Do(ctx, m, api.PlanIn{Nodes: []string{node}})
				}
				if err == nil {
					_, err = api.DeliveryPush.Do(ctx, m, api.PushIn{Plans: map[string]string{node: plan.Nodes[0].Hash}})
				}
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	var files [][]byte
	for range 5 {
		before := m.Node("n1").Pushed
		waitUntil(t, "n1 is pushed again", func() bool { return m.Node("n1").Pushed > before })
		files = append(files, m.writeBackup())
	}
	cancel()
	pushing.Wait()
	last := 0
	for _, file := range files {
		url, _ := loadIntoNewDatabase(t, file, key)
		pool, err := store.Open(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		var torn, pushed int
		err = pool.QueryRow(t.Context(), `
SELECT count(*) FILTER (WHERE s.pushed <> d.generation OR s.pushed_hash <> d.hash), sum(s.pushed) FROM mesh.node_state s
JOIN (SELECT DISTINCT ON (node) node, generation, hash FROM mesh.declarations ORDER BY node, generation DESC) d USING (node)`).Scan(&torn, &pushed)
		pool.Close()
		if err != nil || torn > 0 || pushed <= last {
			t.Errorf("backup has %d inconsistent nodes and %d pushes, want 0 and more than %d (error: %v)", torn, pushed, last, err)
		}
		last = pushed
	}
}

func TestBackupForATargetHasTheIDAndTimeOfItsRun(t *testing.T) {
	m := newMesh(t)
	m.addNode("n1")
	key := m.enableBackups()
	writer := backup.New(backup.Config{Key: m.Config.DeclarationKey,
		Registry: registries.New(registries.Config{Key: m.Config.RegistryKey}).Client})
	for _, id := range []string{"first", "second"} {
		run := api.BackupRun{ID: id, By: "anna", Started: time.Date(2027, 1, 9, 14, 6, 0, 0, time.UTC)}
		write, err := writer.PrepareFor(t.Context(), m.Host.Context(), run, key.Recipient())
		failOn(t, err)
		var file bytes.Buffer
		failOn(t, backupfile.Join(&file, bytes.NewReader(m.streamBackup(write)), key))
		contents, err := backupfile.Inspect(&file, key)
		failOn(t, err)
		if got := contents.Summary; got.ID != run.ID || !got.Made.Equal(run.Started) {
			t.Errorf("backup = %s of %s, want %s of %s", got.ID, got.Made, run.ID, run.Started)
		}
	}
	m.writeBackup()
	if listed := mustCall(m, api.BackupShow, api.None{}).Backups; len(listed) != 1 {
		t.Errorf("listed = %+v, want only the file", listed)
	}
}

func TestRestoreFromAFileGrantsNoApplicationADatabase(t *testing.T) {
	m, _ := meshWithDatabase(t, sharingProvider)
	key := m.enableBackups()
	file := m.writeBackup()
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
	key := m.enableBackups()
	m.recordBuilds(newManifest("web", "1", nil))
	n1 := m.addNode("n1")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	n2 := m.addNode("n2")
	n2.consumeDeclarations()
	m.assign("web", "n2")
	m.planAndPush("n2")
	n2.reportApplied(n2.nextDeclaration())
	file := m.writeBackup()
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
	if pushed := m.planAndPush("n2"); pushed.State != api.NodePushed {
		t.Fatalf("push after the restore = %+v, want pushed", pushed)
	}
	declaration := n2.nextDeclaration()
	for declaration.Epoch != in.Epoch {
		declaration = n2.nextDeclaration()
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
