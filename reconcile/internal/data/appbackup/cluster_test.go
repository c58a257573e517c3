package appbackup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// The simulated cluster is a host named "*" that has only data. It serves while a majority of the nodes that run it have power.

const proxyPort = 5440

func clusterManifest(version string) schema.Manifest {
	return schema.Manifest{
		Module: dbcluster.Module, Requires: []schema.Requirement{{Name: dbcluster.Proxy}},
		Provides: []schema.Provision{{Name: survey.PostgresProvision, Scope: "mesh", Port: proxyPort, Grants: "/cluster/grants"}},
		Resources: []schema.Resource{
			{
				ID: "server", Type: schema.TypeContainer, Image: "patroni", Env: map[string]string{"VERSION": version},
				Mounts: []schema.Mount{{Source: "/cluster/data", Target: "/data"}},
			},
			{ID: "receipts", Type: schema.TypeDirectory, Path: "/cluster/grants/receipts"},
			{ID: "members", Type: schema.TypeFile, Path: "/cluster/members", Content: new(schema.ModuleNodes)},
		},
	}
}

func (m *mesh) buildCluster() {
	m.hosts[dbcluster.AllMembers] = &host{mesh: m, name: dbcluster.AllMembers, data: map[string][]int{}}
	m.record(clusterManifest("1"))
	m.record(schema.Manifest{
		Module: dbcluster.Proxy, Provides: []schema.Provision{{Name: dbcluster.Proxy, Scope: "node"}},
		Resources: []schema.Resource{{ID: "proxy", Type: schema.TypeContainer, Image: "proxy"}},
	})
}

// scaleCluster changes the cluster's placement, and returns the request that releases it.
func (m *mesh) scaleCluster(kind string, members int, excluded ...string) api.ReleaseIn {
	do(m, api.PlacementPut, api.PlaceIn{Module: dbcluster.Module, Replicas: &members, Wanted: &api.Wanted{Exclude: excluded}})
	return api.ReleaseIn{Module: dbcluster.Module, Kind: kind}
}

// addCluster deploys the cluster on n2, n3 and n4.
func (m *mesh) addCluster() {
	m.buildCluster()
	m.release(m.scaleCluster(api.ReleaseDeploy, 3, "n1"))
	do(m, api.PlacementPut, api.PlaceIn{Module: dbcluster.Module, Wanted: &api.Wanted{}}) // n1 may replace a member
}

// newClusterMesh is like newReplicatedMesh, after the database has moved into the cluster. It has a backup.
func newClusterMesh(t *testing.T) *mesh {
	m := newReplicatedMesh(t)
	m.addCluster()
	m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: dbcluster.Module}))
	m.settle()
	return m
}

func (m *mesh) wantSuccess(run api.BackupRun) {
	m.t.Helper()
	if run = m.finish(run); run.State != api.RunSucceeded || run.Message != "" {
		m.t.Fatalf("the %s %s with the message %q, want a success", run.Kind, run.State, run.Message)
	}
}

// workingMembers returns the members that have power, the leader first, or nil if they are too few.
func (m *mesh) workingMembers() (working []*host) {
	members := 0
	for _, node := range nodeNames {
		if h := m.hosts[node]; h != nil && h.runs(dbcluster.Module) {
			if members++; h.fault != poweredOff {
				working = append(working, h)
			}
		}
	}
	if len(working) <= max(1, members/2) {
		return nil
	}
	return working
}

// clusterGrants returns the grants that a majority of the working members have.
func (m *mesh) clusterGrants() (grants []schema.Grant) {
	working, votes := m.workingMembers(), map[string]int{}
	for _, h := range working {
		for _, g := range h.grantsOf(true) {
			if votes[g.User+g.Password]++; votes[g.User+g.Password] == len(working)/2+1 {
				grants = append(grants, g)
			}
		}
	}
	return grants
}

func (h *host) clusterStatus() (status clusterstatus.Status) {
	working := h.workingMembers()
	switch slices.Index(working, h) {
	case -1:
		status.Problem = "it has no quorum"
	case 0:
		status.Role = clusterstatus.Leader
		for i, standby := range working[1:] {
			status.Replicas = append(status.Replicas, clusterstatus.Replica{Node: standby.name, Synchronous: i == 0})
		}
	default:
		status.Role = clusterstatus.Standby
	}
	return status
}

// changeCluster accompanies some actions of a history with a release of the cluster.
func (h *session) changeCluster(a history.Action) {
	in := api.ReleaseIn{Module: dbcluster.Module}
	switch a.Ticks {
	case 2:
		in.Kind = api.ReleaseScale
		h.note("  scale the cluster: %v", try(h, api.PlacementPut, api.PlaceIn{Module: in.Module, Replicas: new(3 + len(h.writes)%2)}))
	case 5:
		h.record(clusterManifest(strconv.Itoa(len(h.writes))))
	default:
		return
	}
	h.note("  release the cluster: %v", try(h, api.ReleaseStart, in))
}

func (m *mesh) loseNode(node string) {
	m.setFault(node, poweredOff)
	m.skip(2 * api.UnreachableAfter)
	m.tick()
}

func (m *mesh) wantMembers(want string) {
	m.t.Helper()
	m.hosts["n1"].changed, m.hosts["n2"].changed, m.hosts["n3"].changed, m.hosts["n4"].changed = true, true, true, true
	m.tick()
	var got []string
	for _, member := range do(m, api.DatabaseList, api.None{}).Cluster {
		got = append(got, member.Node+" "+member.Describe())
	}
	if strings.Join(got, ", ") != want {
		m.t.Errorf("members = %q, want %q", strings.Join(got, ", "), want)
	}
}

func (m *mesh) wantClusterFinding(want string) {
	m.t.Helper()
	cluster, err := inventory.ReadCluster(m.t.Context(), m.Store)
	m.check(err)
	if got := append(cluster.Findings(), api.Finding{})[0].Message; got != want {
		m.t.Errorf("finding = %q, want %q", got, want)
	}
}

func describeSteps(r api.Release, kinds ...string) string {
	var steps []string
	for _, s := range r.Steps {
		if slices.Contains(kinds, s.Kind) {
			steps = append(steps, fmt.Sprint(s.Kind, " ", s.Node, " ", s.State))
		}
	}
	return strings.Join(steps, ", ")
}

func TestClusterStartsTogetherAndUpdatesItsLeaderLast(t *testing.T) {
	m := newReplicatedMesh(t)
	m.buildCluster()
	wantError(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: dbcluster.Module}, "postgres-cluster")
	wantError(m, api.ReleaseStart, m.scaleCluster(api.ReleaseDeploy, 2, "n1"), "a cluster needs three members")
	first := do(m, api.ReleaseStart, m.scaleCluster(api.ReleaseDeploy, 3, "n1"))
	m.untilLogged("n2 start postgres-cluster")
	if got, want := describeSteps(m.showRelease(first.ID), api.StepReplica), "replica n2 running, replica n3 running, replica n4 running"; got != want {
		t.Errorf("first deploy: %s; want %s", got, want)
	}
	m.finishRelease(first)
	m.wantMembers("n2 leader, n3 synchronous standby, n4 standby")
	m.wantClusterFinding("")

	m.record(clusterManifest("2"))
	update := do(m, api.ReleaseStart, api.ReleaseIn{Module: dbcluster.Module, Batch: "3"})
	m.tick()
	if got, want := describeSteps(m.showRelease(update.ID), api.StepReplica), "replica n3 running, replica n4 pending, replica n2 pending"; got != want {
		t.Errorf("update: %s; want %s", got, want)
	}
	m.finishRelease(update)

	m.record(application("blog", "1")) // postgresql is not ambiguous
	m.assignAndDeploy(api.AssignIn{Module: "blog"}, "n4")
	if d := do(m, api.DatabaseList, api.None{}).Databases[0]; d.Module != "blog" || d.Provider != "postgres@n2" {
		t.Errorf("database = %+v, want that of blog on postgres@n2", d)
	}
	wantError(m, api.ReleaseStart, m.scaleCluster(api.ReleaseScale, 2), "a cluster needs three members")
}

func TestClusterUpdateWaitsForTheStandbysAfterTheHandover(t *testing.T) {
	for want, outage := range map[string]time.Duration{api.ReleaseSucceeded: 20 * time.Second, api.ReleaseRolledBack: time.Hour} {
		t.Run(want, func(t *testing.T) {
			m := newReplicatedMesh(t)
			m.addCluster()
			m.record(clusterManifest("2"))
			update := do(m, api.ReleaseStart, api.ReleaseIn{Module: dbcluster.Module})
			m.until("the leader's step runs", func() bool {
				return strings.HasSuffix(describeSteps(m.showRelease(update.ID), api.StepReplica), "replica n2 running")
			})

			m.hosts["n3"].setUnhealthy(dbcluster.Module, "server", true)
			m.tick()
			m.skip(outage)
			m.tick()
			m.hosts["n3"].setUnhealthy(dbcluster.Module, "server", false)
			m.settle()
			if got := m.showRelease(update.ID); got.State != want {
				t.Errorf("after a standby has failed its check for %s, the update is %s: %s", outage, got.State, got.Message)
			}
		})
	}
}

func TestDatabaseMovesIntoClusterAndOut(t *testing.T) {
	m := newClusterMesh(t)
	m.wantNoLostWrites()
	m.wantDatabaseNodes(map[string]string{survey.PostgresProvision: dbcluster.AllMembers})
	if behind := do(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes; len(behind) > 0 {
		t.Errorf("behind after the move: %+v, want no node", behind)
	}
	m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: "postgres@n4"}))
	m.settle()
	m.wantNoLostWrites()
	superseded := do(m, api.DatabaseList, api.None{}).Superseded
	i := slices.IndexFunc(superseded, func(d api.Database) bool { return d.Provider == dbcluster.Location })
	if i < 0 || superseded[i].LaterUse != api.LaterUseNone {
		t.Errorf("superseded = %+v, want the cluster's database, not used since", superseded)
	}
	if grants := m.clusterGrants(); len(grants) > 0 {
		t.Errorf("the cluster still has %d logins, want none", len(grants))
	}
}

func TestLongClusterWorksWhileAnyMemberIsFaulty(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{poweredOff, cutOff, diskFull} {
		t.Run(fault, func(t *testing.T) {
			m := newClusterMesh(t)
			m.setFault("n2", fault)
			do(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: survey.PostgresProvision})
			m.release(api.ReleaseIn{Module: "shop"}) // before the controller knows of the fault
			m.wantNoLostWrites()
			if grants := m.clusterGrants(); len(grants) != 2 || !strings.HasSuffix(grants[0].User, "_3") {
				t.Errorf("logins = %d, want only the two new ones", len(grants))
			}
			if fault == diskFull { // the simulated host would run no command
				return
			}
			m.skip(2 * api.UnreachableAfter)
			m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
			m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: "postgres@n1"}))
			m.wantNoLostWrites()
		})
	}
}

func TestDeployFailsUnlessMostMembersHaveTheLogin(t *testing.T) {
	m := newClusterMesh(t)
	m.setFault("n2", diskFull)
	m.setFault("n4", diskFull)
	do(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: survey.PostgresProvision})
	if r := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})); r.State != api.ReleaseFailed {
		t.Errorf("release = %+v, want a failure", r)
	}
	m.wantNoLostWrites()
}

func TestForgottenMemberIsReplaced(t *testing.T) {
	m := newClusterMesh(t)
	m.loseNode("n4")
	m.wantMembers("n2 leader, n3 synchronous standby, n4 its node is unreachable")
	m.wantClusterFinding("the next failure would stop the writes to postgres-cluster: n4: its node is unreachable")
	wantError(m, api.NodeForget, api.NodeRef{Node: "n3"}, "too few members of postgres-cluster would have its data")

	m.log = nil
	do(m, api.NodeForget, api.NodeRef{Node: "n4"})
	m.settle()
	m.hosts["n4"].running = m.hosts["n4"].running.WithModule(m.hosts[dbcluster.AllMembers].running, dbcluster.Module) // it has left etcd
	if slices.ContainsFunc(m.log, func(entry string) bool { return strings.HasSuffix(entry, " shop") }) {
		t.Errorf("the hosts did: %s; want shop left alone", strings.Join(m.log, ", "))
	}
	if list, _ := m.hosts["n2"].running.Resource("postgres-cluster/members"); strings.Contains(*list.Content, "n4") || !strings.Contains(*list.Content, "n1") {
		t.Errorf("members on n2 = %s, want n1 in place of n4", *list.Content)
	}
	grants := m.hosts["n1"].grantsOf(true)
	if len(grants) != 2 || grants[0].Create != schema.CreateNever {
		t.Errorf("the new member has %d grants, want two that cannot create an empty database", len(grants))
	}
	m.wantNoLostWrites()
}

func TestDegradedClusterIsNeitherRestartedNorShrunk(t *testing.T) {
	m := newReplicatedMesh(t)
	m.addCluster()
	m.loseNode("n4")
	m.record(clusterManifest("2"))
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: dbcluster.Module}, "restarting one of the 2 reachable members would stop the writes")
	m.setFault("n4", "")
	m.tick()
	m.release(m.scaleCluster(api.ReleaseScale, 4))
	m.loseNode("n1")
	wantError(m, api.ReleaseStart, m.scaleCluster(api.ReleaseScale, 3, "n4"), "only 2 of the 4 members work")
}

func TestRestoreIsRevertedThroughAnotherMember(t *testing.T) {
	m := newClusterMesh(t)
	m.serving, m.broken, m.log = false, "restore.swap", nil
	run := do(m, api.BackupRestore, api.RestoreIn{Module: "shop"})
	m.untilLogged("n2 restore.swap")
	m.setFault("n2", poweredOff)
	if run = m.finish(run); run.State != api.RunFailed || !slices.Contains(m.log, "n3 restore.revert") {
		t.Errorf("the restore %s (%s) after %s; want a failure that n3 has reverted", run.State, run.Message, strings.Join(m.log, ", "))
	}
	m.serving = true
	m.wantNoLostWrites()
}

func TestLongLostClusterIsRestoredElsewhere(t *testing.T) {
	m := newEmptyMesh(t)
	m.addCluster()
	m.record(application("shop", "1"))
	do(m, api.AssignmentAdd, api.AssignIn{Module: "postgres", Node: "n2"})
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", Provider: dbcluster.Module}))
	m.settle()
	m.serving = true
	m.tick()
	m.serving = false
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	for _, node := range []string{"n2", "n3", "n4"} {
		m.loseNode(node)
	}
	wantError(m, api.BackupRestore, api.RestoreIn{Module: "shop"}, "no member of postgres-cluster is reachable")
	run := m.finish(do(m, api.BackupRestore, api.RestoreIn{Module: "shop", Provider: "postgres@n1"}))
	if run.State != api.RunSucceeded {
		t.Fatalf("the restore %s: %s", run.State, run.Message)
	}
	m.serving = true
	m.wantNoLostWrites()
}
