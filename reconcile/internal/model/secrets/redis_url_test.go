package secrets_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func TestOnlyRedisDatabaseFromBeforeTheUpgradeHasANumberInItsURL(t *testing.T) {
	m := newMesh(t)
	m.build(schema.Manifest{
		Module: "mesh-redis", Provides: []schema.Provision{{Name: "redis", Scope: "mesh", Port: 6479, Grants: "/redis"}},
		Resources: []schema.Resource{{ID: "receipts", Type: schema.TypeDirectory, Path: "/redis/receipts"}},
	})
	web := schema.Manifest{Module: "web", Requires: []schema.Requirement{{Name: "redis"}}, Secrets: map[string]string{"redis": "/etc/web"}}
	m.build(web)
	m.assign("web", "n2")
	m.deployAll()
	if got := m.wantURLSuffix(":6479").Database; got != "0" {
		t.Errorf("database = %q, want 0", got)
	}

	migrations := inventory.Migrations()
	at := slices.IndexFunc(migrations, func(m store.Migration) bool { return strings.HasSuffix(m.Name, "_numbered_redis_urls") })
	m.exec("DROP TABLE mesh.numbered_redis_urls;\n" + migrations[at].SQL)
	m.rejoin("n2") // issues a new login
	m.wantURLSuffix(":6479/0")
}
