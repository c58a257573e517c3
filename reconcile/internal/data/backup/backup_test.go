package backup_test

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/registries"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/schema"
)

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
	key := m.EnableBackups()
	m.RecordBuilds(newManifest("web", "1", nil), newManifest("odd", "1",
		func(s *schema.Manifest) { s.Description = "a\ttab, a \\N, a\nline, ünï and an emp''ty \"\"" }))
	n1 := m.AddNode("n1")
	n1.ConsumeDeclarations()
	m.AddNode("n2")
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	n1.ReportApplied(n1.NextDeclaration())
	requested := m.RequestBackup()
	// Stop the reconcilers, so that no row changes after the snapshot. The database connections stay open.
	if err := m.Host.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	file := m.StreamBackup(requested)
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
	key := m.EnableBackups()
	m.RecordBuilds(newManifest("web", "1", func(s *schema.Manifest) {
		s.Settings = map[string]schema.Setting{"n": {Type: "string", Default: []byte(`"0"`)}}
		s.Resources[0].Env = map[string]string{"N": "${n}"}
	}))
	m.AddNode("n1")
	m.AddNode("n2")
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
		files = append(files, m.WriteBackup())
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
	m.AddNode("n1")
	key := m.EnableBackups()
	writer := backup.New(backup.Config{Key: m.Config.DeclarationKey,
		Registry: registries.New(registries.Config{Key: m.Config.RegistryKey}).Client})
	for _, id := range []string{"first", "second"} {
		run := api.BackupRun{ID: id, By: "anna", Started: time.Date(2027, 1, 9, 14, 6, 0, 0, time.UTC)}
		write, err := writer.PrepareFor(t.Context(), m.Host.Context(), run, key.Recipient())
		failOn(t, err)
		var file bytes.Buffer
		failOn(t, backupfile.Join(&file, bytes.NewReader(m.StreamBackup(write)), key))
		contents, err := backupfile.Inspect(&file, key)
		failOn(t, err)
		if got := contents.Summary; got.ID != run.ID || !got.Made.Equal(run.Started) {
			t.Errorf("backup = %s of %s, want %s of %s", got.ID, got.Made, run.ID, run.Started)
		}
	}
	m.WriteBackup()
	if listed := mustCall(m, api.BackupShow, api.None{}).Backups; len(listed) != 1 {
		t.Errorf("listed = %+v, want only the file", listed)
	}
}
