package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// doomedClient is a command that dies at one step of its push. No later request of it reaches the controller.
type doomedClient struct {
	step   string
	cancel context.CancelCauseFunc
	dead   atomic.Bool
	exited chan struct{}
}

// reach kills the client if this is its step, and waits until it has exited.
func (c *doomedClient) reach(step string) {
	if step == c.step && c.dead.CompareAndSwap(false, true) {
		c.cancel(cli.ErrTerminated)
		<-c.exited
	}
}

func (c *doomedClient) forwardTo(controller http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.reach("request " + r.URL.Path)
		if c.dead.Load() {
			panic(http.ErrAbortHandler)
		}
		if step := "response " + r.URL.Path; step == c.step {
			controller.ServeHTTP(httptest.NewRecorder(), r)
			c.reach(step)
			panic(http.ErrAbortHandler)
		}
		controller.ServeHTTP(w, r)
	})
}

func TestPushOutlivesItsClientAtEachStep(t *testing.T) {
	m := newMesh(t)
	nodes := []string{"n1", "n2", "n3"}
	var client atomic.Pointer[doomedClient]
	client.Store(&doomedClient{})
	var broken atomic.Value // the manifest of web that fails on n2
	m.Hold(builtResult("web", "0", nil), builtResult("site", "0", nil))
	for _, name := range nodes {
		failed := false
		startFakeHost(m.Join(name), func(d schema.Declaration) string {
			if failed {
				client.Load().reach("rollback")
			}
			client.Load().reach("replica " + name)
			failed = name == "n2" && d.Modules["web"] == broken.Load()
			if failed {
				return "web/run: exit 1"
			}
			return ""
		})
		m.run("assign", "web", "--node", name).wantExit(exitDone)
		m.run("assign", "site", "--node", name).wantExit(exitDone)
	}
	m.run("push", "--behind", "-y").wantExit(exitDone)

	const unchanged = ""
	for i, c := range []struct{ name, step, flags, want string }{
		{"before the plan arrives", "response " + api.DeliveryPlan.Path(), "", unchanged},
		{"before the request arrives", "request " + api.DeliveryPush.Path(), "", unchanged},
		{"before the response arrives", "response " + api.DeliveryPush.Path(), "", api.ReleaseSucceeded},
		{"at the first progress report", "response " + api.ReleaseWatch.Path(), "", api.ReleaseSucceeded},
		{"at the first replica", "replica n1", "", api.ReleaseSucceeded},
		{"at the last replica", "replica n3", "", api.ReleaseSucceeded},
		{"in the first wave", "replica n1", "--wave 1", api.ReleaseSucceeded},
		{"in the second wave", "replica n2", "--wave 1", api.ReleaseSucceeded},
		{"before a replica fails", "replica n1", "", api.ReleaseRolledBack},
		{"during the rollback", "rollback", "", api.ReleaseRolledBack},
	} {
		passed := t.Run(c.name, func(t *testing.T) {
			version := strconv.Itoa(i + 1)
			builds := []schema.Result{builtResult("web", version, nil), builtResult("site", version, nil)}
			if c.want == api.ReleaseRolledBack {
				builds = builds[:1] // the fake host cannot fail one module of two
				broken.Store(builds[0].Digest)
			}
			m.Hold(builds...)
			previous := *m.Node("n1").On("web")
			earlier := lastReleaseOf(m, "web")

			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			doomed := &doomedClient{step: c.step, cancel: cancel, exited: make(chan struct{})}
			client.Store(doomed)
			o := newOperator(t, doomed.forwardTo(m.Handler()))
			o.file.Token = m.file.Token
			o.saveContext(o.file)
			killed := o.runWithInput(ctx, "", nil, strings.Fields("push --behind -y "+c.flags)...)
			close(doomed.exited)
			killed.wantExit(exitInterrupted)
			reconciletest.Until(t, "the push has ended", func() bool {
				return len(reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Active: true}).Releases) == 0
			})

			last := lastReleaseOf(m, "web")
			if c.want == unchanged && last.ID != earlier.ID {
				t.Errorf("last release = %+v, want no new one", last)
			}
			if c.want != unchanged && (last.ID == earlier.ID || last.State != c.want) {
				t.Errorf("last release = %+v, want a new one in the state %s", last, c.want)
			}
			for _, node := range nodes {
				for _, build := range builds {
					got, want := m.Node(node).On(build.Module).Running, build.Digest
					if c.want != api.ReleaseSucceeded && build.Module == "web" {
						want = previous.Running
					} else if c.want == unchanged {
						continue
					}
					if got != want {
						t.Errorf("%s runs %s of %s, want %s", node, got, build.Module, want)
					}
				}
			}
			if c.want == api.ReleaseRolledBack {
				m.t = t
				m.run("history", "web").wantExit(exitDone).wantStdout(fmt.Sprint("v", last.Version), "rolled-back")
				m.run("status", "web").wantStdout("web/run: exit 1")
			}
		})
		if !passed {
			return
		}
	}
}

func lastReleaseOf(m *mesh, module string) api.Release {
	return reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Module: module, Limit: 1}).Releases[0]
}
