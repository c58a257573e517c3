package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestFailedDownloadIsRetriedByAPipelineButNotAutomatically(t *testing.T) {
	m := newCommitMesh(t, "shop", "tools")
	m.mustRun("repo auto " + m.repo.URL() + " deploy")
	m.fault.Store(&schema.Fault{Reason: schema.FaultDownloadFailed})
	m.failing.Store(new(func(d schema.Declaration) bool { return m.containerIn(d, "shop").Env["VERSION"] == "2" }))
	m.writeApp("shop", "shop", "", `"VERSION": "2"`)
	m.commit()
	m.mustRun("repo refresh")
	m.runUntil(func(r result) bool { return strings.Contains(r.stdout, "module/shop") }, "events", "--type", "release.rolled-back")
	m.failing.Store(nil)
	countReleases := func() int {
		return len(reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Module: "shop"}).Releases)
	}
	before := countReleases()

	var commit string
	for _, version := range []string{"2", "3"} { // the policy runs at least once for each
		m.execSQL(`UPDATE mesh.automatic_attempts SET attempted_at = attempted_at - interval '1 day'`)
		m.writeApp("tools", "tools", "", `"VERSION": "`+version+`"`)
		commit = m.commit()
		m.mustRun("repo refresh")
		m.awaitVersion("tools", version)
	}
	if got := countReleases(); got != before {
		t.Errorf("releases of shop = %d, want %d", got, before)
	}
	m.deploy(commit).wantExit(exitDone)
	m.wantServed("shop=2/1 tools=3/1")
}
