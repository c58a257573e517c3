package releases_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// forgetRows leaves only the documents, as a controller of release 0.6 does.
func (l *lab) forgetRows() {
	l.exec(`DELETE FROM mesh.node_parts; DELETE FROM mesh.parts; UPDATE mesh.node_state SET parts_hash = '', parts_pushed = 0`)
}

func TestRowsAreRebuiltFromTheDocumentsOfAnEarlierController(t *testing.T) {
	l := newPushLab(t)
	l.build("wiki", "2")
	l.broken = "n1 wiki=2"
	l.serve(l.pushWith(api.PushIn{Whole: true}, "n1")[0].Release, api.ReleaseFailed)
	l.broken = ""
	l.build("blog", "2")
	l.plans(nodeNames...)
	describe := func(node string) string {
		n := l.readNode(node)
		return fmt.Sprint(n.Join().Hash, n.Assignments(), n.Wanted.Digest(), n.Running("wiki").Outcome, n.Deployed("wiki").Version("wiki"))
	}
	before := map[string]string{}
	for _, node := range nodeNames {
		before[node] = describe(node)
	}
	if n1 := l.readNode("n1"); n1.Deployed("wiki").Manifest("wiki") == n1.Manifest("wiki") {
		t.Fatalf("n1 runs the wiki that it was sent, want the one before")
	}
	l.forgetRows()
	l.Stop()
	l.Start()
	for _, node := range nodeNames {
		if got := describe(node); got != before[node] {
			t.Errorf("%s = %s, want %s", node, got, before[node])
		}
	}
	l.log = nil
	l.serve(l.deploy("blog"), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
}

func TestPruningKeepsThePartsOfNodesAndUnfinishedReleases(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.plans(nodeNames...)
	unused := l.readNode("n1").Wanted.Part(parts.Key{Kind: parts.Module, Name: "blog"})
	l.build("blog", "3")
	id := l.runUntil(l.deploy("blog"), 0).ID
	released := l.readNode("n1").Wanted.Part(parts.Key{Kind: parts.Module, Name: "blog"})
	l.build("blog", "4")
	l.plans(nodeNames...)
	isStored := func(p *parts.Part) (found bool) {
		l.check(l.Pool.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM mesh.parts WHERE digest = $1)`, p.Digest()).Scan(&found))
		return found
	}
	hooks, _ := releases.Extensions(releases.Config{})
	reconciletest.Until(t, "the part of the build that was never sent is pruned", func() bool {
		l.Transact(func(tx pgx.Tx) error {
			_, err := hooks.Prune(t.Context(), nil, tx, extension.PruneLimits{Batch: 1000})
			return err
		})
		return !isStored(unused)
	})
	n := l.readNode("n1")
	for _, p := range slices.Concat(n.Parts(), n.Wanted.Parts(), n.Previous.Parts(), []*parts.Part{released}) {
		if !isStored(p) {
			t.Errorf("%v was pruned, want it stored", p.Key)
		}
	}
	l.serve(id, api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=3 n2=3 n3=3")
}
