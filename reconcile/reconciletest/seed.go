package reconciletest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// The states of the modules in a [Seeded] mesh. Module i has the state i%[SeededStates]; any other remainder is live.
const (
	SeededLive        = iota // provides a service, which the module with state SeededScheduled requires
	SeededBuildFailed        // its newest commit failed to build
	SeededRolledBack         // its newest build was released and rolled back
	SeededFailing            // its container keeps crashing
	SeededUnbuilt            // its newest commit has not been built
	SeededScheduled          // is live, and has a scheduled job
	SeededStates      = 20
)

const (
	seededReplicas = 3
	seededVersions = 3
	seededCause    = "run: exited with code 1"
)

// row maps column names to values. Omitted columns get their defaults.
type row = map[string]any

// seed collects table rows. Writing them directly takes seconds for a mesh that would take minutes to deploy.
type seed struct {
	t        testing.TB
	now      time.Time
	tables   []string // in the order of their first rows, which satisfies foreign keys
	rows     map[string][]row
	onNode   [][]*seededModule
	releases int
}

// seededModule holds a module's manifests, oldest first, and the index of the one that runs.
type seededModule struct {
	name     string
	state    int
	built    []schema.Result
	running  int
	bindings map[string]string
}

// newSeed gives the module [SeededRolledBack] its own number of replicas.
func newSeed(t testing.TB, nodes, modules, replicas int) *seed {
	s := &seed{t: t, now: time.Now().UTC(), rows: map[string][]row{}, onNode: make([][]*seededModule, nodes)}
	_, key, err := pki.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	for i := range nodes {
		s.add("mesh.nodes", row{
			"name": SeededNode(i), "address": fmt.Sprintf("10.1.%d.%d", i/250, i%250+1), "identity": fmt.Sprintf(`\x%x`, key),
			"sealing_key": fmt.Sprintf(`\x%x`, key), "fingerprint": pki.KeyFingerprint(key), "platform": "linux/amd64", "schema": 1,
			"labels": map[string]string{"zone": []string{"eu", "us"}[i%2]}, "capabilities": seededCapabilities, "protocol": schema.Protocol,
		})
	}
	s.add("catalogue.repositories", row{"url": Repository, "state": "ok", "modules": modules, "last_checked": s.now, "last_success": s.now})
	s.assign(s.addModule(SeededLive, seededIngress), 0, nodes)
	for i := range modules {
		module := s.addModule(i%SeededStates, func(version int) schema.Manifest { return seededManifest(i, version) })
		for _, requirement := range module.built[0].Manifest.Requires {
			provider := i - module.state + SeededLive
			module.bindings[requirement.Name] = SeededModule(provider) + "@" + SeededNode(provider%nodes)
		}
		if i == SeededRolledBack {
			s.assign(module, i, replicas)
		} else {
			s.assign(module, i, seededReplicas)
		}
	}
	for i, modules := range s.onNode {
		s.addNodeState(SeededNode(i), modules)
	}
	return s
}

var seededCapabilities = []string{schema.CapabilityContainers}

func (s *seed) add(table string, r row) {
	if s.rows[table] == nil {
		s.tables = append(s.tables, table)
	}
	s.rows[table] = append(s.rows[table], r)
}

// timeOf returns when a version was committed.
func (s *seed) timeOf(version int) time.Time {
	return s.now.Add(time.Duration(version-seededVersions-1) * time.Hour)
}

func seededIngress(version int) schema.Manifest {
	return Manifest(schema.IngressModule, fmt.Sprint(version), func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
		m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
		Current(m)
	})
}

func seededManifest(i, version int) schema.Manifest {
	name, provision := SeededModule(i), fmt.Sprint("service-", i/SeededStates)
	return Manifest(name, fmt.Sprint(version), func(m *schema.Manifest) {
		m.Description = "Serves " + name
		m.Settings = map[string]schema.Setting{"greeting": {Type: "string", Default: json.RawMessage(`"hello"`)}}
		m.Resources[0].Routes = []schema.Route{{Host: name + ".example.org", Port: 8080}}
		m.Resources = append(m.Resources, schema.Resource{ID: "data", Type: "directory", Path: "/srv/" + name})
		switch i % SeededStates {
		case SeededLive:
			m.Provides = []schema.Provision{{Name: provision, Scope: "mesh", Port: 10000 + i}}
		case SeededScheduled:
			m.Requires = []schema.Requirement{{Name: provision}}
			m.Resources = append(m.Resources, schema.Resource{ID: "tidy", Type: schema.TypeJob, Image: m.Resources[0].Image, Schedule: "0 3 * * *"})
		}
		Current(m)
	})
}

// addModule adds a module's commits, builds and manifests.
func (s *seed) addModule(state int, manifest func(version int) schema.Manifest) *seededModule {
	module := &seededModule{name: manifest(0).Module, state: state, running: seededVersions - 1, bindings: map[string]string{}}
	for version := range seededVersions {
		result := Result(manifest(version))
		module.built = append(module.built, result)
		s.addCommit(result.Commit, module.name, version)
		s.addBuild(result, version)
		s.add("mesh.manifest_documents", row{"module": module.name, "digest": result.Digest, "document": result.Manifest})
	}
	newest := module.built[seededVersions-1]
	s.add("mesh.manifests", row{
		"module": module.name, "digest": newest.Digest, "document": newest.Manifest, "build": newest.ID, "recorded_at": s.timeOf(seededVersions - 1),
	})
	switch module.state {
	case SeededRolledBack:
		module.running--
	case SeededBuildFailed, SeededUnbuilt:
		newest = Result(manifest(seededVersions))
		s.addCommit(newest.Commit, module.name, seededVersions)
	}
	if module.state == SeededBuildFailed {
		failed := newest
		failed.Outcome, failed.Digest = schema.OutcomeFailed, ""
		failed.Error = &schema.BuildError{Reason: "CompileFailed", Message: "main.go:7:2: undefined: greet"}
		s.addBuild(failed, seededVersions)
	}
	m := newest.Manifest
	s.add("catalogue.sources", row{
		"module": module.name, "holder": true, "repository_id": 1, "path": newest.Path, "commit": newest.Commit, "tree": newest.Tree, "blob": "",
		"state": "ok", "seen_at": s.now, "document": schema.Module{
			Name: module.name, Description: m.Description, Provides: m.Provides, Requires: m.Requires, Settings: m.Settings, Resources: m.Resources,
		},
	})
	return module
}

func (s *seed) addCommit(hash, module string, version int) {
	s.add("catalogue.commits", row{
		"hash": hash, "subject": fmt.Sprintf("%s: release version %d", module, version), "author": "Test Author", "committed_at": s.timeOf(version),
	})
}

func (s *seed) addBuild(r schema.Result, version int) {
	at, id := s.timeOf(version), Hex40("build" + r.Commit)[:32]
	s.add("mesh.builds", row{
		"id": id, "repository": r.Repository, "path": r.Path, "module": r.Module, "job": row{}, "outcome": r.Outcome, "log": r.Log,
		"result": schema.Result{Error: r.Error}, "digest": r.Digest, "commit": r.Commit, "tree": r.Tree, "recipe": r.Manifest.Recipe,
		"builder": r.Builder, "requested_at": at, "started_at": at, "ended_at": at.Add(time.Minute),
	})
	if r.Error == nil {
		s.addEvent("build.published", "module/"+r.Module, row{"build": id, "digest": r.Digest, "commit": r.Commit})
	}
}

func (s *seed) addEvent(kind, subject string, data row) {
	s.add("mesh.outbox", row{"type": kind, "subject": subject, "data": data})
}

// assign gives a module replicas on consecutive nodes.
func (s *seed) assign(module *seededModule, firstNode, replicas int) {
	var nodes []string
	for replica := range min(replicas, len(s.onNode)) {
		i := (firstNode + replica) % len(s.onNode)
		node := SeededNode(i)
		s.onNode[i], nodes = append(s.onNode[i], module), append(nodes, node)
		s.add("mesh.assignments", row{"module": module.name, "node": node, "origin": "hand", "bindings": module.bindings})
		for _, route := range module.built[0].Manifest.Resources[0].Routes {
			s.add("mesh.routes", row{"node": node, "module": module.name, "host": route.Host, "path": "/", "route": route})
		}
		if module.state == SeededRolledBack {
			version := parts.Version{Manifest: module.built[seededVersions-1].Digest}.Digest()
			s.add("mesh.rejected_versions", row{"module": module.name, "node": node, "version": version, "content": "", "cause": seededCause})
		}
	}
	s.addReleases(module, nodes)
}

// addReleases adds a release for each of a module's manifests.
func (s *seed) addReleases(module *seededModule, nodes []string) {
	before := row{}
	for version, built := range module.built {
		s.releases++
		at, after := s.timeOf(version).Add(2*time.Minute), row{}
		release := api.Release{
			ID: int64(s.releases), Module: module.name, Kind: api.ReleaseDeploy, Manifest: built.Digest, By: "anna",
			State: api.ReleaseSucceeded, Revision: 5, Created: at, Finished: at.Add(time.Minute),
		}
		if version > module.running {
			release.State, release.Message = api.ReleaseRolledBack, seededCause
		}
		for _, node := range nodes {
			release.Steps = append(release.Steps, api.ReleaseStep{Kind: api.StepReplica, Node: node, Module: module.name, State: api.StepDone})
			after[node] = row{"manifest": built.Digest}
		}
		s.add("mesh.releases", row{
			"id": release.ID, "module": module.name, "locks": []string{module.name}, "status": release,
			"versions": row{"before": before, "after": after}, "finished_at": release.Finished,
		})
		s.addEvent("release."+release.State, "module/"+module.name, row{"release": release.ID, "by": "anna", "message": release.Message})
		s.add("mesh.audit_records", row{
			"at": at, "caller": "anna", "method": "releases/start", "action": api.ReleaseStart.Action,
			"resources": []string{"module/" + module.name}, "outcome": "BEGUN", "request": `\x00`, "digest": `\x00`,
		})
		before = after
	}
}

// declare returns a node's declaration with the chosen version of each module.
func (s *seed) declare(node string, modules []*seededModule, version func(*seededModule) int) schema.Declaration {
	d := compose.Empty(node)
	for _, module := range modules {
		built := module.built[version(module)]
		d.Modules[module.name] = built.Digest
		for _, resource := range built.Manifest.Resources {
			resource.ID = module.name + "/" + resource.ID
			d.Resources = append(d.Resources, resource)
		}
	}
	d.Epoch, d.Hash = 1, Digest(fmt.Sprint(node, d.Modules))
	return d
}

// addNodeState adds a node's past declarations, its desired state and its report.
func (s *seed) addNodeState(node string, modules []*seededModule) {
	assignments := []api.Assignment{}
	for _, module := range modules {
		assignments = append(assignments, api.Assignment{Module: module.name, Node: node, Origin: "hand", Bindings: module.bindings})
	}
	var pushed schema.Declaration
	for version := range seededVersions {
		pushed = s.declare(node, modules, func(m *seededModule) int { return min(version, m.running) })
		pushed.Generation = int64(version + 1)
		at := s.timeOf(version)
		s.add("mesh.declarations", row{
			"node": node, "epoch": 1, "generation": pushed.Generation, "hash": pushed.Hash, "body": pushed, "assignments": assignments,
			"pushed_by": "anna", "pushed_at": at, "published_at": at, "acknowledged_at": at, "outcome": "applied", "release": 1,
		})
	}
	wanted := s.declare(node, modules, func(*seededModule) int { return seededVersions - 1 })
	s.add("mesh.node_state", row{
		"node": node, "hash": wanted.Hash, "document": wanted, "assignments": assignments,
		"pushed": pushed.Generation, "pushed_hash": pushed.Hash, "pushed_at": s.timeOf(seededVersions - 1), "pushed_by": "anna",
	})
	s.add("mesh.reports", row{
		"node": node, "epoch": 1, "sequence": 1, "seen": pushed.Generation, "applied": pushed.Generation, "applied_hash": pushed.Hash,
		"outcome": "applied", "applied_at": s.timeOf(seededVersions - 1), "body": s.report(pushed, modules),
	})
	s.addEvent("node.pushed", "node/"+node, row{"generation": pushed.Generation, "hash": pushed.Hash, "by": "anna"})
}

func (s *seed) report(d schema.Declaration, modules []*seededModule) schema.Report {
	report := schema.Report{
		Schema: 1, Node: d.Node, Epoch: 1, Sequence: 1, Capabilities: seededCapabilities, Resources: []schema.ResourceStatus{},
		Agent: schema.Agent{Version: "test", Schema: 1, Clock: s.now, Platform: "linux/amd64", DiskFree: 40 << 30, MemoryFree: 6 << 30},
	}
	Applied(&report, d)
	statuses := map[string]schema.ModuleStatus{}
	for _, module := range modules {
		statuses[module.name] = schema.ModuleStatus{Outcome: "applied", Ready: module.state != SeededFailing}
	}
	faults := map[string]schema.Fault{}
	for _, resource := range d.Resources {
		status := schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "applied", Digest: resource.Image, Since: s.timeOf(seededVersions - 1)}
		if resource.Type == schema.TypeContainer || resource.Type == schema.TypeService {
			status.Phase = "running"
			if !statuses[schema.ModuleOf(resource.ID)].Ready {
				status.Phase, status.Restarts, status.Message = "failing", 4, "process does not stay up"
				faults[resource.ID] = schema.Fault{Reason: schema.FaultExited, Output: "panic: missing DATABASE_URL"}
			}
		}
		report.Resources = append(report.Resources, status)
	}
	report.Inventory = map[string]json.RawMessage{
		schema.InventoryModules: s.encode(statuses), schema.InventoryReleases: s.encode(d.Modules), schema.InventoryFaults: s.encode(faults),
	}
	return report
}

func (s *seed) encode(value any) []byte {
	encoded, err := json.Marshal(value)
	if err != nil {
		s.t.Fatal(err)
	}
	return encoded
}

// load inserts the rows with one statement per table.
func (s *seed) load(m *Mesh) {
	for _, table := range s.tables {
		columns := strings.Join(slices.Sorted(maps.Keys(s.rows[table][0])), ", ")
		sql := fmt.Sprintf(`INSERT INTO %[1]s (%[2]s) SELECT %[2]s FROM json_populate_recordset(NULL::%[1]s, $1)`, table, columns)
		if _, err := m.Pool.Exec(s.t.Context(), sql, s.encode(s.rows[table])); err != nil {
			s.t.Fatalf("seed %s: %v", table, err)
		}
	}
	m.SplitDocuments()
	if _, err := m.Pool.Exec(s.t.Context(), `ANALYZE mesh.parts, mesh.node_parts, `+strings.Join(s.tables, ", ")); err != nil {
		s.t.Fatal(err)
	}
}
