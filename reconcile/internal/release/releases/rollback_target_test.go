package releases_test

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestRollbackTargetDoesNotDependOnANeighbour(t *testing.T) {
	for _, neighbour := range []string{"healthy", "failing"} {
		t.Run(neighbour, func(t *testing.T) {
			l := newLab(t)
			for _, module := range []string{"wiki", "blog"} {
				l.finish(l.startAndLeaveUnanswered(module, "1", "n4"), api.ReleaseSucceeded)
			}
			if applied := l.seen["n4"]; neighbour == "failing" {
				l.editReport = func(r *schema.Report) {
					r.Applied = applied
					r.Inventory = map[string]json.RawMessage{
						schema.InventoryModules: []byte(`{"blog": {"outcome": "applied", "ready": true}, "wiki": {"outcome": "failed"}}`),
					}
					reconciletest.Failed(r, "failed", "wiki/run", "unhealthy", schema.Fault{})
				}
			}
			l.build("blog", "2")
			l.finish(l.deploy("blog"), api.ReleaseSucceeded)
			l.editReport = nil

			l.build("blog", "3")
			l.finish(l.push("n4").Release, api.ReleaseSucceeded)
			l.wantVersions("blog", "n4=3")
			l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
			l.wantVersions("blog", "n4=2")
		})
	}
}

func TestRollbackUndoesABuildThatADeployHasCompleted(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.finish(l.push("n1").Release, api.ReleaseSucceeded)
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
	l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
}

func TestRollbackUndoesWavesThatStartedFromDifferentBuilds(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.finish(l.push("n1").Release, api.ReleaseSucceeded)
	l.build("blog", "3")
	l.finish(l.pushWith(api.PushIn{Wave: "1"}, "n1", "n2", "n3")[0].Release, api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=3 n2=3 n3=3")
	l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=1 n3=1")
}
