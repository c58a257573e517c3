package main

import (
	"cmp"
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// outcome is the result of a scenario, which must not depend on the entry point.
type outcome struct {
	failure string // part of the text that the user sees, or "" for a success
	serves  string // a version of shop, or "" for none
}

// scenarios start with version 1 of shop deployed. Each returns the request whose result counts.
var scenarios = []struct {
	name   string
	manual bool // repo auto cannot make the request
	play   func(*buildingMesh, entryPoint) pendingRequest
	want   outcome
}{
	{
		name: "a deploy outlives its client and the controller", want: outcome{serves: "2"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			request, resume := m.deployUntilBuild(e)
			request = request.reconnect(m.restartController)
			resume()
			return request
		},
	},
	{
		name: "a deploy builds the commit that was shown", manual: true, want: outcome{serves: "2"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			resume := m.pauseAt(api.DeployPoll)
			request := e.deploy(m.commit())
			m.awaitOperation("the deploy has started", func(op api.Operation) bool { return !op.Done() })
			m.commit()
			resume()
			return request
		},
	},
	{
		name: "a deploy builds a new provider", want: outcome{serves: "2"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.requireClock()
			return e.deploy(m.commit())
		},
	},
	{
		name: "a version that crashes does not serve", want: outcome{failure: "exited with code 1", serves: "1"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.locked(func() { m.broken = "n2" })
			return e.deploy(m.commit())
		},
	},
	{
		name: "a later rollback overrules a deploy", want: outcome{failure: "overruled by the rollback", serves: "1"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.deployNew()
			request, resume := m.deployUntilBuild(e)
			m.change("rollback --module shop", "n2=1")
			resume()
			return request
		},
	},
	{
		name: "a later removal overrules a deploy", want: outcome{failure: "overruled by the removal"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			request, resume := m.deployUntilBuild(e)
			m.allowDrops()
			removal := m.start(m.t, "is being cancelled", "rm", "shop", "--delete-data", "--no-backup", "--confirm", "shop")
			resume()
			removal.wait().wantExit(exitDone)
			return request
		},
	},
	{
		name: "a removal refuses a later deploy", manual: true, want: outcome{failure: "during the removal of shop"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.locked(func() { m.off = "n2" })
			removal := m.start(m.t, "waiting for shop v", "rm", "shop", "-y")
			request := e.deploy(m.commit())
			request.result()
			m.powerOn()
			removal.wait().wantExit(exitDone)
			return request
		},
	},
	{
		name: "a provider in use is not removed", manual: true, want: outcome{failure: "db is used by shop", serves: "1"},
		play: func(_ *buildingMesh, e entryPoint) pendingRequest { return e.remove("db", true) },
	},
	{
		name: "a removal keeps the data", manual: true,
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.addVolume(command.StateSucceeded)
			request := e.remove("shop", false)
			request.result()
			m.run("volume", "ls").wantStdout("shop/uploads")
			return request
		},
	},
	{
		name: "a removal deletes the data without its client and the controller", manual: true,
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.addVolume(command.StateSucceeded)
			m.locked(func() { m.off = "n2" })
			request := e.remove("shop", true)
			m.awaitOperation("the removal has started", func(op api.Operation) bool { return op.Step == api.RemoveUndeploy })
			request = request.reconnect(m.restartController)
			m.powerOn()
			request.result()
			if left := reconciletest.Do(m.Mesh, api.VolumeList, api.VolumeListIn{}).Volumes; len(left) > 0 {
				m.t.Errorf("volumes = %+v, want none", left)
			}
			return request
		},
	},
	{
		name: "a failed deletion refuses a later deploy", manual: true, want: outcome{failure: "its data may be partly deleted"},
		play: func(m *buildingMesh, e entryPoint) pendingRequest {
			m.addVolume(command.StateFailed)
			if ok, shown := e.remove("shop", true).result(); ok || !strings.Contains(shown, "cannot delete the volume uploads") {
				m.t.Errorf("success = %t, want a failure that names the volume:\n%s", ok, shown)
			}
			m.run("status", "shop").wantStdout("its removal did not finish", "mesh rm shop --delete-data")
			return e.deploy(m.commit())
		},
	},
}

func TestLongEntryPointsGiveTheSameResults(t *testing.T) {
	for _, scenario := range scenarios {
		for _, entry := range entryPoints {
			if scenario.manual && entry.automatic {
				continue
			}
			t.Run(scenario.name+"/"+entry.name, func(t *testing.T) {
				m := newBuildingMesh(t)
				ok, shown := scenario.play(m, entry.open(m)).result()
				if want := scenario.want.failure; ok != (want == "") || !strings.Contains(shown, want) {
					t.Errorf("success = %t, want %s:\n%s", ok, cmp.Or(want, "a success"), shown)
				}
				reconciletest.Until(t, "the builds have ended", func() bool {
					builds := reconciletest.Do(m.Mesh, api.BuildList, api.BuildListIn{Limit: 1}).Builds
					return len(builds) == 0 || buildwatch.IsBuildFinished(builds[0])
				})
				if got := strings.TrimPrefix(m.versions(), "n2="); got != scenario.want.serves {
					t.Errorf("serving version = %q, want %q", got, scenario.want.serves)
				}
			})
		}
	}
}

// deployUntilBuild deploys a new commit, whose build runs until resume is called.
func (m *buildingMesh) deployUntilBuild(e entryPoint) (request pendingRequest, resume func()) {
	resume = m.pauseAt(api.DeployBuild)
	request = e.deploy(m.commit())
	m.awaitOperation("the build has started", func(op api.Operation) bool {
		return !op.Done() && len(op.Builds) > 0 && !reconciletest.Do(m.Mesh, api.BuildShow, api.BuildShowIn{ID: op.Builds[0]}).Build.Started.IsZero()
	})
	return request, resume
}

// addVolume adds a node with a volume of shop. Commands to delete it end in the given state.
func (m *buildingMesh) addVolume(state string) {
	m.allowDrops()
	node := m.Join("n4")
	report := func(volumes string) {
		node.Report(func(r *schema.Report) {
			r.Inventory = map[string]json.RawMessage{schema.InventoryVolumes: []byte(volumes)}
		})
	}
	report(`[{"module": "shop", "name": "uploads"}]`)
	node.Execute(func(order command.Order) command.Answer {
		if order.Kind == command.RemoveVolume.Name && state == command.StateSucceeded {
			report(`[]`)
		}
		return command.Answer{ID: order.ID, State: state}
	})
	m.waitForOutput("volume ls", "shop/uploads")
}
