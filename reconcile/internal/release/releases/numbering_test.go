package releases_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func (l *lab) wantHistory(module string, want ...string) {
	l.T.Helper()
	var got []string
	for _, r := range reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Module: module}).Releases {
		got = append(got, r.Name())
	}
	if !slices.Equal(got, want) {
		l.T.Errorf("history = %q, want %q", got, want)
	}
}

func (l *lab) exec(sql string) {
	l.T.Helper()
	_, err := l.Pool.Exec(l.T.Context(), sql)
	l.check(err)
}

func TestReleasesAreNumberedForEachModule(t *testing.T) {
	l := newDeployedLab(t)
	l.build("db", "2")
	other := l.finish(l.deploy("db"), api.ReleaseSucceeded)
	l.build("shop", "2")
	second := l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	if second.ID != 3 || second.Version != 2 || other.Version != 1 {
		t.Fatalf("releases = %+v and %+v, want db v1, and shop v2 with the ID 3", other, second)
	}

	// Recreate the rows of an earlier release, and upgrade.
	l.exec(`DROP FUNCTION mesh.number_release CASCADE; UPDATE mesh.releases SET status = status - 'version'`)
	l.wantHistory("shop", "release 3 of shop", "release 1 of shop")
	l.migrate("migrations/0220_versions.sql")
	l.wantHistory("shop", "shop v2", "shop v1")

	rollback := api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, ToVersion: 1}
	l.finish(l.start(rollback), api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
	rollback.ToVersion = 9
	l.wantRefused(rollback, "there is no release shop v9")
	rollback.To, rollback.ToVersion = 2, 0
	l.wantRefused(rollback, "a version is written v2")

	// Pruning, and an earlier controller that rewrites statuses, renumber nothing.
	l.exec(`DELETE FROM mesh.releases WHERE id = 1; UPDATE mesh.releases SET status = status - 'version'`)
	l.build("shop", "3")
	l.runUntil(l.deploy("shop"), 0)
	for position := 1; position <= 2; position++ {
		queued := reconciletest.Do(l.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
		if queued.Position != position || queued.Message != "waiting for shop v4" {
			t.Errorf("release = %+v, want it at position %d, waiting for shop v4", queued, position)
		}
	}
	l.wantHistory("shop", "shop v6", "shop v5", "shop v4", "shop v3", "shop v2")
	const want = "shop v6 is queued at position 2, waiting for shop v4"
	if got := reconciletest.Do(l.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Summary; got != want {
		t.Errorf("summary = %q, want %q", got, want)
	}
}
