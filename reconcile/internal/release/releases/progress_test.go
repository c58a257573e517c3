package releases_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestVersionThatCutsOffItsNodeReachesOnlyThatNode(t *testing.T) {
	eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
		l.build("blog", "2")
		id := start("blog", 0)
		reconciletest.Until(t, "n1 was sent the version", func() bool { return len(l.declaring("blog", "2")) > 0 })
		l.powerOff("n1")
		r := l.serve(id, api.ReleaseRolledBack)
		if event, _ := l.lastEvent("blog"); event != "release.rolled-back" || !strings.Contains(r.Message, "on n1: the node became unreachable") {
			t.Errorf("event = %s, message = %q, want a failure that names n1", event, r.Message)
		}
		l.wantHeldBack("blog")

		second := l.serve(l.firstPart(l.push("n1", "n2", "n3")), api.ReleaseFailed)
		if !strings.Contains(second.Message, "n1 has been unreachable since it was sent this version") {
			t.Errorf("message of the second push = %q, want it to name n1", second.Message)
		}
		l.wantRefused(api.ReleaseIn{Module: "blog"}, "n1 has been unreachable since")
		l.wantLog("")

		l.serve(l.start(api.ReleaseIn{Module: "blog", Retry: true}), api.ReleaseSucceeded)
		l.wantLog("n2 blog=2, n3 blog=2")
		if _, data := l.lastEvent("blog"); data["result"] != "warning" {
			t.Errorf("event = %v, want a warning about the missed replica", data)
		}
	})
}

func TestNewModuleThatCutsOffItsNodeReachesOnlyThatNode(t *testing.T) {
	l := newPushLab(t)
	l.build("firewall", "1")
	l.assign("firewall", "n1", "n2", "n3")
	id := l.firstPart(l.push("n1", "n2", "n3"))
	reconciletest.Until(t, "n1 was sent the module", func() bool { return len(l.declaring("firewall", "1")) > 0 })
	l.powerOff("n1")
	l.serveUntil("the release has ended", func() bool { return l.current(id).Done() })
	if r := l.current(id); !r.Failed() {
		t.Errorf("release = %+v, want a failure", r)
	}
	l.wantLog("")
}

func TestPushSendsOneReplicaWhileNoNodeReports(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	plans := l.plans("n1", "n2", "n3")
	l.silence(nodeNames...)
	push := reconciletest.Do(l.Mesh, api.DeliveryPush, api.PushIn{Plans: plans}).Nodes[0]
	if sent := l.declaring("blog", "2"); len(sent) != 1 {
		t.Errorf("the version was sent to %v, want one node", sent)
	}
	l.broken = "n3 blog=2"
	l.serve(l.firstPart(push), api.ReleaseRolledBack)
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
}

func TestReplicaThatCrashesAfterItsCheckFailsTheRelease(t *testing.T) {
	for name, status := range map[string]schema.ResourceStatus{
		"down":      {Phase: "failing", Message: "process keeps restarting"},
		"restarted": {Phase: "running", Restarts: 1, LastExit: new(1)},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
				l.build("blog", "2")
				id := start("blog", 0)
				l.runUntil(id, 1)
				var report schema.Report
				reconciletest.Applied(&report, l.lastPushed("n1"))
				status.ID, status.Type = "blog/run", schema.TypeContainer
				report.Resources = []schema.ResourceStatus{status}
				l.report("n1", report)
				l.serve(id, api.ReleaseRolledBack)
				l.wantLog("n1 blog=2, n2 blog=2, n2 blog=1, n1 blog=1")
				l.wantHeldBack("blog", "RolledBack")
			})
		})
	}
}

func TestFileThatRepairsAFailingProcessIsNotRolledBack(t *testing.T) {
	eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
		l.editReport = func(r *schema.Report) {
			r.Resources = []schema.ResourceStatus{{ID: "blog/run", Type: schema.TypeContainer, Phase: "failing", Message: "the password is wrong"}}
		}
		l.build("blog", "1", func(m *schema.Manifest) {
			m.Resources = append(m.Resources, schema.Resource{ID: "password", Type: schema.TypeFile, Path: "/etc/mesh/blog/password", Content: new("new")})
		})
		l.serve(start("blog", 0), api.ReleaseSucceeded)
	})
}

func TestNodeThatLeavesDuringAPushIsSkipped(t *testing.T) {
	for name, leave := range map[string]func(*lab){
		"forgotten": func(l *lab) {
			l.powerOff("n3")
			reconciletest.Do(l.Mesh, api.NodeForget, api.NodeRef{Node: "n3"})
		},
		"suspended": func(l *lab) {
			reconciletest.Do(l.Mesh, api.NodeSuspend, api.NodeSuspendIn{Node: "n3", Suspended: true})
		},
	} {
		for _, wave := range []string{"", "1"} {
			t.Run(fmt.Sprintf("%s, wave %q", name, wave), func(t *testing.T) {
				l := newPushLab(t)
				l.build("blog", "2")
				l.build("wiki", "2")
				id := l.pushWith(api.PushIn{Wave: wave}, "n1", "n2", "n3")[0].Release
				leave(l)
				push := l.serve(id, map[string]string{"forgotten": api.ReleaseSucceeded, "suspended": api.ReleaseFailed}[name])
				if slices.ContainsFunc(push.Parts, func(p api.PushPart) bool { return p.State != api.ReleaseSucceeded }) {
					t.Errorf("releases = %+v, want all to succeed", push.Parts)
				}
				l.wantVersions("blog", "n1=2 n2=2 n3=1")
				l.wantHeldBack("blog")
			})
		}
	}
}

func TestPushRepairsAModuleWhoseReplicasAreAllDown(t *testing.T) {
	l := newPushLab(t)
	l.editReport = func(r *schema.Report) {
		for i, status := range r.Resources {
			if status.ID == "blog/run" && l.running[r.Node][status.ID] == "1" {
				r.Resources[i].Phase, r.Resources[i].Restarts = "failing", 7
			}
		}
	}
	for _, node := range nodeNames {
		l.apply(l.lastPushed(node))
	}
	l.build("blog", "2")
	l.pushAll("blog succeeded")
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
}

func TestNewerVersionEndsAReleaseThatHangs(t *testing.T) {
	eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
		l.build("blog", "2")
		hanging := start("blog", 0)
		reconciletest.Until(t, "n1 was sent the version", func() bool { return len(l.declaring("blog", "2")) > 0 })
		l.build("blog", "3")
		fix := start("blog", 0)
		reconciletest.Until(t, "n1 was sent the fix", func() bool { return len(l.declaring("blog", "3")) > 0 })
		if r := l.current(hanging); r.Successor != fix || r.DescribeState() != "overruled" || r.CancelledBy == "" {
			t.Errorf("the earlier release = %+v, want it overruled by %d", r, fix)
		}
		l.serve(fix, api.ReleaseSucceeded)
		l.wantLog("n1 blog=3, n2 blog=3, n3 blog=3")
	})
}

func TestNewerVersionWaitsForARunningMigration(t *testing.T) {
	l := newPushLab(t)
	l.holdJobs = true
	l.build("shop", "2")
	first := l.deploy("shop")
	l.runUntil(first, 0)
	l.build("shop", "3")
	second := l.deploy("shop")
	reconciletest.Until(t, "the newer release waits", func() bool { return l.current(second).Position == 1 })
	if r := l.current(first); r.Done() {
		t.Errorf("the release with the job = %+v, want it to continue", r)
	}
	l.holdJobs = false
	l.serve(second, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=3 n2=3 n3=3")
}

func TestFailedSuccessorReturnsToTheLastGoodVersion(t *testing.T) {
	for name, c := range map[string]struct{ broken, wantLog string }{
		"replica": {"n1 shop=3", "migrate, n1 shop=3 fails, n1 shop=1"},
		"job":     {"migrate", "migrate, n1 shop=1"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newPushLab(t)
			l.build("shop", "2")
			soaking := l.start(api.ReleaseIn{Module: "shop", SoakSeconds: new(3600)})
			l.serveUntil("version 2 soaks", func() bool { return l.isSoaking(soaking) })
			l.log, l.broken = nil, c.broken
			l.build("shop", "3")
			l.serve(l.deploy("shop"), api.ReleaseRolledBack)
			l.wantLog(c.wantLog)
			l.wantVersions("shop", "n1=1 n2=1 n3=1")
		})
	}
}

func TestRollbackSkipsAnOverruledVersion(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	soaking := l.start(api.ReleaseIn{Module: "blog", SoakSeconds: new(3600)})
	l.serveUntil("version 2 soaks", func() bool { return l.isSoaking(soaking) })
	l.build("blog", "3")
	l.serve(l.deploy("blog"), api.ReleaseSucceeded)
	l.serve(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
}
