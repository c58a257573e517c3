package reconcile_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

func TestDatabaseOfEachReleaseKeepsItsExportAndSecrets(t *testing.T) {
	t.Parallel()
	released.Each(t, 1, func(t *testing.T, data released.Data) {
		m := openReleasedDatabase(t, data)

		exported := readExport(t, mustCall(m, api.StateExportAll, api.None{}).Document)
		for field, want := range readExport(t, data.Read(t, released.ExportFile)) { // an earlier release exports fewer fields
			if got := exported[field]; !bytes.Equal(got, want) {
				t.Errorf("exported %s = %s, want %s", field, got, want)
			}
		}

		_, err := m.Pool.Exec(t.Context(), `UPDATE mesh.nodes SET protocol = $1`, schema.Protocol) // an outdated host would keep its secrets anyway
		failOn(t, err)
		m.Recompose(released.Node)
		mustCall(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{released.Node}}) // waits for the composition
		node, err := delivery.ReadPushed(t.Context(), m.Pool, released.Node)
		failOn(t, err)
		composed := node.Wanted.Declaration()
		if got := node.Join().Hash; got != node.Hash {
			t.Errorf("the parts of the last declaration join to %s, want %s", got, node.Hash)
		}
		if len(node.Blocked) > 0 {
			t.Errorf("blocked modules = %+v, want none", node.Blocked)
		}
		deployed, err := schema.ParseDeclaration("declaration.json", data.Read(t, "node/state/declaration.json"))
		failOn(t, err)
		secrets := openSecrets(t, data, composed)
		before := openSecrets(t, data, *deployed)
		if !slices.Contains(slices.Collect(maps.Values(before)), released.GivenSecret) {
			t.Fatalf("the deployed secrets %v lack the given one", slices.Sorted(maps.Keys(before)))
		}
		for name, want := range before {
			if got := secrets[name]; got != want {
				t.Errorf("secret %s = %q, want %q", name, got, want)
			}
		}
	})
}

func TestHostOfEachReleaseIsOutdatedAndKeepsItsApplications(t *testing.T) {
	t.Parallel()
	released.Each(t, 1, func(t *testing.T, data released.Data) {
		m := openReleasedDatabase(t, data)
		if node := m.Node(released.Node); !isOutdated(node) {
			t.Errorf("reasons = %+v, want HostOutdated", node.Reasons)
		}
		m.Recompose(released.Node)
		for _, change := range mustCall(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{released.Node}}).Nodes[0].Changes {
			if change.Type != "section" && !slices.Contains(schema.UpgradeModules, schema.ModuleOf(change.Resource)) { // the registry is another
				t.Errorf("the plan has %+v, want only the upgrade", change)
			}
		}
	})
}

func TestDatabaseOfEachReleaseKeepsItsRestorePoints(t *testing.T) {
	t.Parallel()
	released.Each(t, 4, func(t *testing.T, data released.Data) {
		var before api.DataBackups
		failOn(t, json.Unmarshal(data.Read(t, released.PointsFile), &before))
		m := openReleasedDatabase(t, data)
		after := mustCall(m, api.BackupList, api.BackupModuleIn{Module: "deleted"})
		if len(after.Points) == 0 || !reflect.DeepEqual(after.Points[0].Parts, before.Points[0].Parts) {
			t.Errorf("restore points = %+v, want %+v", after.Points, before.Points)
		}
	})
}

// openReleasedDatabase starts a controller on the database of a release's backup.
func openReleasedDatabase(t *testing.T, data released.Data) *mesh {
	t.Helper()
	ctx := t.Context()
	key, err := backupfile.ReadKeyFile(data.Path(released.KeyFile), nil)
	failOn(t, err)
	file := data.Read(t, released.BackupFile)
	contents, err := backupfile.Inspect(bytes.NewReader(file), key)
	failOn(t, err)
	failOn(t, contents.Check())
	entries, err := backupfile.Open(bytes.NewReader(file), key)
	failOn(t, err)
	defer entries.Close()

	m := newMesh(t)
	registry, err := inventory.RegistryInUse(ctx, m.Pool)
	failOn(t, err)
	m.Stop()
	database := m.Config.Database
	databases := reconcile.Databases{Controller: database, Catalogue: database, Superuser: database}
	failOn(t, reconcile.LoadBackup(ctx, databases, contents.Summary, func(ctx context.Context, tx pgx.Tx) error { return backup.Load(ctx, tx, entries) }))
	pool, err := store.Open(ctx, database)
	failOn(t, err)
	defer pool.Close()
	// Another program may listen at the address of the release's registry.
	failOn(t, pool.Tx(ctx, func(tx pgx.Tx) error { return inventory.PutRegistry(ctx, tx, *registry) }))
	_, err = pool.Exec(ctx, `UPDATE mesh.restore_points SET expires_at = now() + interval '1 day'`) // they last a week
	failOn(t, err)

	m.Config.Mesh = contents.Summary.Mesh
	m.Config.DeclarationKey = readSigningKey(t, data, "signing-declaration.pem")
	m.Config.RegistryKey = readSigningKey(t, data, "signing-registry.pem")
	m.Start()
	return m
}

func readSigningKey(t *testing.T, data released.Data, name string) ed25519.PrivateKey {
	t.Helper()
	block, _ := pem.Decode(data.Read(t, "genesis/keys/"+name))
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	failOn(t, err)
	return key.(ed25519.PrivateKey)
}

// readExport returns the fields of a mesh.json, in this release's formatting.
func readExport(t *testing.T, text []byte) (fields map[string]json.RawMessage) {
	t.Helper()
	state, err := schema.ParseMesh("mesh.json", text)
	failOn(t, err)
	// Only early releases export Mesh's own source, and the first node's builder.
	state.Assignments = slices.DeleteFunc(state.Assignments, func(a schema.MeshAssignment) bool { return a.Module == "builder" })
	state.Repositories = slices.DeleteFunc(state.Repositories, func(r schema.MeshRepository) bool { return strings.HasSuffix(r.URL, "/mesh.git") })
	text, err = json.Marshal(state)
	failOn(t, err)
	failOn(t, json.Unmarshal(text, &fields))
	return fields
}

// openSecrets returns the applications' values that a declaration has sealed to the node. Those of Mesh's modules include
// certificates, which expire.
func openSecrets(t *testing.T, data released.Data, d schema.Declaration) map[string]string {
	t.Helper()
	all := map[string]schema.Sealed{}
	for _, r := range d.Resources {
		if ownmodules.IsShipped(schema.ModuleOf(r.ID)) {
			continue
		}
		if r.Sealed != nil {
			all[r.ID] = *r.Sealed
		}
		for name, sealed := range r.Secrets {
			all[r.ID+" "+name] = sealed
		}
	}
	key, _ := pem.Decode(data.Read(t, "node/state/identity/sealing.key"))
	values := map[string]string{}
	for name, sealed := range all {
		value, err := pki.Open(key.Bytes, sealed)
		failOn(t, err)
		values[name] = string(value)
	}
	return values
}
