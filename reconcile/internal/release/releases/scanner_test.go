package releases_test

import (
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// startScanningHost plays a host that applies every declaration, and returns how many scans it has received.
func (l *lab) startScanningHost(node string, results nodescan.Out) *atomic.Int32 {
	n := l.Join(node)
	n.ReceiveScans()
	n.Listen(func(d schema.Declaration) {
		n.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
		})
	})
	var received atomic.Int32
	n.Execute(func(order command.Order) command.Answer {
		received.Add(1)
		answer := command.Answer{ID: order.ID, State: command.StateSucceeded}
		if order.Kind == nodescan.Kind.Name {
			answer.Result, _ = json.Marshal(results)
			return answer
		}
		var in written.ScanIn
		if err := json.Unmarshal(order.Payload, &in); err != nil {
			l.T.Error(err)
		}
		if failure := results[in.Module].Failure; failure != "" {
			return command.Answer{ID: order.ID, State: command.StateFailed, Message: failure}
		}
		answer.Result, _ = json.Marshal(results[in.Module].Paths)
		return answer
	})
	return &received
}

func TestPushScansEachNodeOnceAndDecidesForEachModule(t *testing.T) {
	l := &lab{Mesh: reconciletest.New(t)}
	data := func(module string) nodescan.Result {
		return nodescan.Result{Paths: []written.Path{{Resource: module + "/run", Path: "/app/" + module, Files: 1}}}
	}
	first := l.startScanningHost("n1", nodescan.Out{
		"clean": {}, "notes": {}, "slow": {Failure: "too slow", TimedOut: true}, "unread": {Failure: "the engine is down"}, "writer": data("writer"),
	})
	other := l.startScanningHost("n2", nodescan.Out{"clean": {}, "notes": data("notes"), "slow": {}, "unread": {}, "writer": {}})
	modules := []string{"clean", "notes", "slow", "unread", "writer"}
	push := func(version string) (push api.Release) {
		for _, module := range modules {
			l.build(module, version)
			l.assign(module, "n1", "n2")
		}
		id := l.pushWith(api.PushIn{}, "n1", "n2")[0].Release
		reconciletest.Until(t, "the push has ended", func() bool {
			push = l.current(id)
			return push.Done()
		})
		return push
	}
	push("1")

	second := push("2")
	l.wantParts(second, "clean succeeded, notes failed, slow failed, unread failed, writer failed")
	for module, want := range map[string]string{
		"notes": "/app/notes in notes/run on n2", "slow": "n1 could not list the files", "writer": "/app/writer in writer/run on n1",
		"unread": "n1 could not list the files outside volumes: the engine is down",
	} {
		part := l.current(second.Parts[slices.Index(modules, module)].ID)
		if got := part.Message + strings.Join(part.Warnings, "\n"); !strings.Contains(got, want) {
			t.Errorf("message and warnings of %s = %q, want %q", module, got, want)
		}
	}
	reconciletest.Until(t, "n2 has its scan", func() bool { return other.Load() > 0 })
	if n1, n2 := first.Load(), other.Load(); n1 != 1 || n2 != 1 {
		t.Errorf("scans = %d on n1 and %d on n2, want 1 on each", n1, n2)
	}
}

func TestFailedScanStopsOnlyTheDeployOfARunningModule(t *testing.T) {
	l := &lab{Mesh: reconciletest.New(t)}
	l.startScanningHost("n1", nodescan.Out{"blog": {Failure: "the engine is down"}})
	release := func(in api.ReleaseIn, want string) {
		t.Helper()
		in.Module = "blog"
		id := l.start(in)
		reconciletest.Until(t, "the release has ended", func() bool { return l.current(id).Done() })
		if got := l.current(id); got.State != want {
			t.Fatalf("release %d = %s: %s; want %s", id, got.State, got.Message, want)
		}
	}
	stop := api.ReleaseIn{Kind: api.ReleaseScale, Stopped: new(true)}
	l.build("blog", "1")
	l.assign("blog", "n1")
	release(api.ReleaseIn{}, api.ReleaseSucceeded)
	l.build("blog", "2")
	release(api.ReleaseIn{}, api.ReleaseFailed)

	release(stop, api.ReleaseSucceeded)
	release(api.ReleaseIn{}, api.ReleaseSucceeded)
	release(api.ReleaseIn{Kind: api.ReleaseScale, Stopped: new(false)}, api.ReleaseSucceeded)
	release(api.ReleaseIn{Kind: api.ReleaseRollback}, api.ReleaseSucceeded)
}
