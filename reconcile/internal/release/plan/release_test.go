package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

type releaseInput struct {
	plan.Request
	plan.Facts
	plan.Mesh
}

// deployOfShop returns a deploy to each node on which shop differs from what the node should have.
func deployOfShop(t *testing.T, nodes nodeLists) *releaseInput {
	in := &releaseInput{Module: "shop", Kind: api.ReleaseDeploy, Mesh: nodes.mesh(t), Before: parts.Versions{}, After: parts.Versions{}}
	scope := plan.Scope{Module: "shop"}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		n := in.Nodes[name]
		if n.Has("shop") {
			in.Before[name] = n.Version("shop")
		}
		if n.Wanted.Has("shop") {
			in.After[name] = n.Wanted.Version("shop")
		}
		if n.Has("shop") || n.Wanted.Has("shop") {
			scope.Nodes = append(scope.Nodes, name)
		}
		if n.Has("db") {
			scope.Holders = append(scope.Holders, name)
		}
	}
	in.Targets = plan.Targets(scope, desiredOf(in.Mesh))
	in.Sent = map[string]parts.Versions{"shop": in.Before}
	return in
}

func describeSteps(steps []plan.Step) string {
	var all []string
	for _, s := range steps {
		text := s.Kind + " " + s.Node
		if s.Batch > 0 {
			text += fmt.Sprint("#", s.Batch)
		}
		if s.Optional && s.Kind == api.StepReplica {
			text += "?"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

var (
	twoReplicas  = nodeLists{"n1": "shop=1 -> shop=2", "n2": "shop=1 -> shop=2"}
	withJob      = nodeLists{"n1": "shop=1+job -> shop=2+job", "n2": "shop=1+job -> shop=2+job"}
	withDatabase = nodeLists{"n1": "-> shop=1+job", "n4": "db=1 -> db=1 shop@n1"}
)

func TestReleaseListsSteps(t *testing.T) {
	for name, c := range map[string]struct {
		nodes nodeLists
		edit  func(*releaseInput)
		want  string
	}{
		"nothing has changed":        {nodes: nodeLists{"n1": "shop=1 blog=1 -> shop=1 blog=2"}},
		"one replica after another":  {nodes: twoReplicas, want: "replica n1, replica n2"},
		"the job runs once, first":   {nodes: withJob, want: "job n1, replica n1, replica n2"},
		"the login precedes the job": {nodes: withDatabase, want: "provider n4, job n1, replica n1"},
		"a new replica precedes an old one, and removal is last": {
			nodes: nodeLists{"n1": "shop=1 ->", "n2": "shop=1 -> shop=2", "n3": "-> shop=2"}, want: "replica n3, replica n2, remove n1",
		},
		"a login is revoked after its replica has left": {
			nodes: nodeLists{"n1": "shop=1 ->", "n2": "-> shop=1", "n4": "db=1 shop@n1 -> db=1 shop@n2"},
			want:  "provider n4, replica n2, remove n1, revoke n4",
		},
		"a running job keeps its login": {
			nodes: nodeLists{"n1": "shop=1 ->", "n4": "db=1 shop@n1 -> db=1"}, want: "remove n1",
			edit: func(in *releaseInput) { in.RunningJobs = map[string][]string{"n1": {"shop"}} },
		},
		"an added replica of a known version runs no job": {
			nodes: nodeLists{"n1": "shop=1+job -> shop=1+job", "n2": "-> shop=1+job"}, want: "replica n2",
		},
		"a rollback runs no job": {
			nodes: withJob, edit: func(in *releaseInput) { in.Kind = api.ReleaseRollback }, want: "replica n1, replica n2",
		},
		"each database gets the job": {
			nodes: withJob, want: "job n1, job n2, replica n1, replica n2",
			edit: func(in *releaseInput) { in.Databases = map[string]string{"n1": "a", "n2": "b"} },
		},
		"an unreachable replica is last and optional": {
			nodes: twoReplicas, edit: func(in *releaseInput) { in.Unreachable = []string{"n1"} }, want: "replica n2, replica n1?",
		},
		"the first replica is outside the batches": {
			nodes: nodeLists{"n1": "shop=1 -> shop=2", "n2": "shop=1 -> shop=2", "n3": "shop=1 -> shop=2"},
			edit:  func(in *releaseInput) { in.Batch = "100%" }, want: "replica n1, replica n2#1, replica n3#1",
		},
		"no batch has all running replicas": {
			nodes: nodeLists{"n1": "-> shop=2", "n2": "shop=1 -> shop=2", "n3": "shop=1 -> shop=2"},
			edit:  func(in *releaseInput) { in.Batch = "100%" }, want: "replica n1, replica n2#1, replica n3#2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := deployOfShop(t, c.nodes)
			if c.edit != nil {
				c.edit(in)
			}
			got, err := plan.Release(in.Request, in.Facts, &in.Mesh)
			if steps := describeSteps(got.Steps); steps != c.want || len(got.Blocked) > 0 {
				t.Errorf("steps = %q, blocked = %v, error = %v, want %q", steps, got.Blocked, err, c.want)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestReleaseIsBlocked(t *testing.T) {
	failedBefore := func(in *releaseInput) {
		in.Rejections = plan.Rejections{"shop": {{Module: "shop", Node: "n1", Version: in.After["n1"].Digest()}}}
	}
	for name, c := range map[string]struct {
		nodes nodeLists
		edit  func(*releaseInput)
		want  string
	}{
		"the version has failed before": {twoReplicas, failedBefore, "shop RolledBack"},
		"it is retried": {twoReplicas, func(in *releaseInput) {
			failedBefore(in)
			in.Retry = true
		}, ""},
		"a node is suspended": {twoReplicas, func(in *releaseInput) {
			editNode(&in.Mesh, "n2", func(n *parts.Node) { n.Suspended = "suspended by anna" })
		}, "shop NodeNotReady"},
		"the provider is unreachable": {withDatabase, func(in *releaseInput) { in.Unreachable = []string{"n4"} }, "shop NodeNotReady"},
		"another module still has the port": {
			nodeLists{"n1": "shop=1 blog=1:8080 -> shop=2:8080 blog=2"}, func(*releaseInput) {}, "shop " + compose.ClaimHeld,
		},
		"a consumer would keep the old address": {twoReplicas, func(in *releaseInput) {
			in.Consumers = []string{"blog"}
			in.Sent["blog"] = parts.Versions{"n1": {}}
		}, "shop AwaitsConsumer"},
		"a new replica would use another database": {nodeLists{"n1": "shop=1 -> shop=1", "n2": "-> shop=1"}, func(in *releaseInput) {
			in.Kind = api.ReleaseScale
			in.PendingDatabases = map[string]string{"n2": "other"}
		}, "shop DatabasePending"},
		"the node has a later version than the backup": {twoReplicas, func(in *releaseInput) {
			in.Kept = []plan.KeptVersion{{Module: "shop", Node: "n2", Assigned: "shop2"}}
		}, "shop NewerThanBackup"},
		"the version may have cut a node off": {twoReplicas, func(in *releaseInput) {
			in.Unreachable = []string{"n2"}
			in.CutOff = []plan.CutOff{{Node: "n2", Generation: 1, Version: in.After["n2"]}}
		}, "shop NodeNotReady"},
	} {
		t.Run(name, func(t *testing.T) {
			in := deployOfShop(t, c.nodes)
			c.edit(in)
			got, err := plan.Release(in.Request, in.Facts, &in.Mesh)
			if err != nil {
				t.Fatal(err)
			}
			if reasonsOf(got.Blocked) != c.want {
				t.Errorf("blocked = %+v, want %q", got.Blocked, c.want)
			}
		})
	}
}

func TestReleaseRefusesJobsOnIncompleteDataUnlessItWaitsForTheRestore(t *testing.T) {
	for _, waits := range []bool{false, true} {
		t.Run(fmt.Sprint("waits: ", waits), func(t *testing.T) {
			in := deployOfShop(t, withJob)
			in.Incomplete = map[string]*api.Error{"shop": {Code: api.CodeBlocked}}
			in.WaitsForHold = waits
			if _, err := plan.Release(in.Request, in.Facts, &in.Mesh); api.HasCode(err, api.CodeBlocked) == waits {
				t.Errorf("error = %v, want a refusal: %t", err, !waits)
			}
		})
	}
}
