package retention_test

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/retention"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func (l *retentionFixture) erase(modules ...string) (obstacle string) {
	l.t.Helper()
	var id string
	l.transact(func(tx pgx.Tx) (err error) {
		id, err = retention.StartErasure(l.t.Context(), l.host.Context(), tx, "anna", modules)
		return err
	})
	testenv.Eventually(l.t, testenv.Timeout, "the erasure ends", func() (ended bool) {
		var err error
		if ended, obstacle, err = retention.ReadErasure(l.t.Context(), l.pool, id); err != nil {
			l.t.Fatal(err)
		}
		return ended
	})
	return obstacle
}

func TestErasureDeletesOnlyTheUnusedBuildsOfRemovedModules(t *testing.T) {
	l := newRetentionFixture(t, registrytest.Start(t))
	shop, blog := l.buildVersions("shop", "1", "2"), l.buildVersions("blog", "3")
	spared := append(l.buildVersions("news", "4"), l.publishModule("blog", "5"), l.publishModule("shop-eu", "6"))
	l.addNode("n1")
	l.reportApplied("n1", l.recordPushedDeclaration("n1", shop[1]))
	// Unlike the fixture's, a real declaration has its own hash, and prefixes each resource with its module.
	l.execSQL(`UPDATE mesh.declarations SET body = jsonb_set(body - 'hash', '{resources,0,id}', '"shop/server"')`)
	withoutShop := l.recordPushedDeclaration("n1", blog[0])
	l.transact(func(tx pgx.Tx) error {
		return errors.Join(inventory.ForgetManifest(t.Context(), tx, "shop"), builds.ForgetBuilds(t.Context(), tx, "shop"))
	})
	l.erase("shop")
	l.expectDeleted(shop[0])
	l.expectPullable(shop[1]) // the node has yet to apply the removal

	l.reportApplied("n1", withoutShop)
	l.execSQL(`UPDATE mesh.reports SET body = jsonb_build_object('image', $1::text)`, shop[1].Digest)
	if got, want := l.erase("shop"), "a node still reports them"; got != want {
		t.Errorf("obstacle = %q, want %q", got, want)
	}
	l.execSQL(`UPDATE mesh.reports SET body = '{}'`)
	if got := l.erase("shop", "blog"); got != "" {
		t.Errorf("obstacle = %q, want none", got)
	}
	l.expectDeleted(shop...)
	l.expectPullable(append(spared, blog...)...)
}
