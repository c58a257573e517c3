package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// propose commits the work tree to the branch pr, and leaves main as it is.
func (m *gitMesh) propose(subject string) {
	m.repo.Run("add", "--all")
	m.repo.Run("branch", "--force", "pr", m.repo.Run("commit-tree", "-p", "main", "-m", subject, m.repo.Run("write-tree")))
}

// desiredState returns the tables that a plan could change by mistake.
func (m *gitMesh) desiredState() (text string) {
	m.AwaitWork(extension.ComposeKind)
	for table := range strings.FieldsSeq(`mesh.assignments mesh.manifests mesh.builds mesh.configs mesh.credentials mesh.applied_state mesh.node_state
		catalogue.sources catalogue.mesh_files catalogue.ref_reads`) {
		var sum string
		m.must(m.Pool.QueryRow(m.t.Context(), `SELECT md5(ARRAY(SELECT t::text FROM `+table+` t ORDER BY 1)::text)`).Scan(&sum))
		text += table + " " + sum + "\n"
	}
	return text
}

func TestPlanRef(t *testing.T) {
	m := newGitMesh(t)
	m.writeApp("shop", "shop", "", "")
	m.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "builder", "node": "b"}, {"module": "shop", "node": "n1"}],
		"config": [{"module": "shop", "plain": {"THEME": "dark"}}]}`)
	m.repo.Commit("Add the shop")
	m.mustRun("repo add "+m.repo.URL(), "plan --ref main").wantStdout("build: shop\n")
	m.mustRun("repo state "+m.repo.URL(), "apply --behind -y", "build --behind", "push --behind -y", "plan --ref main --exit-code")
	viewer := m.addOperator("reviewer", "--role", "viewer")
	before := m.desiredState()

	m.repo.Write("blog/index.html", "hello")
	m.repo.Write("blog/module.json", `{"name": "blog", "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}}, "resources": [
		{"id": "run", "type": "container", "artifact": "app", "files": [{"source": "index.html", "target": "/index.html"}]},
		{"id": "migrate", "type": "job", "artifact": "app", "when": "release"}]}`)
	m.repo.Write("a.env", sealedEnv)
	m.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "blog", "node": "n2"}], "config": [{"module": "shop", "files": ["a.env"]}]}`)
	const subject = "```` <img src=x> @all [a](b)"
	m.propose(subject)
	shown := viewer.run("plan", "--ref", "pr", "--exit-code").wantExit(exitBehind).
		wantStdout("build: blog\n", "+ assignment  blog@n2", "new value from a.env#KEY", "release blog on n2", "release shop on n1", "(new build)", "job blog/migrate")
	t.Log(shown.stdout)
	viewer.mustRun("plan --ref refs/heads/pr --prune").wantStdout("- remove    container shop/run", "remove shop from n1\n", "removes 2 modules from nodes")
	parts := strings.Split(viewer.mustRun("plan --ref pr -o markdown").stdout, "\n`````")
	if len(parts) != 3 || !strings.Contains(parts[1], subject) || strings.Contains(parts[0]+parts[2], "@all") {
		t.Errorf("Markdown, split at its fences = %q, want the subject only between them", parts)
	}

	m.mustRun("role put planner mesh:state:read mesh:delivery:read mesh:modules:read")
	for _, o := range []*operator{m.addOperator("bo", "--role", "admin", "--on", "module/blog"), m.addOperator("cy", "--role", "planner")} {
		o.run("plan", "--ref", "pr").wantExit(exitFailed).wantStderr("lacks permission")
	}
	for name, c := range map[string]struct{ file, text, want string }{
		"broken module":    {"shop/module.json", "{\"name\": \"shop\",\n\"resorces\": []}", "shop/module.json:2:1"},
		"broken mesh.json": {"mesh.json", "{\"schema\": 1,\n\n\"nodes\": 3}", "mesh.json:3:"},
		"taken name":       {"copy/module.json", `{"name": "shop", "resources": [{"id": "d", "type": "directory", "path": "/srv/d"}]}`, "defined twice"},
		"unknown node":     {"mesh.json", `{"schema": 1, "nodes": [{"name": "n9"}]}`, "n9 has not joined"},
		"unknown setting":  {"mesh.json", `{"schema": 1, "assignments": [{"module": "shop", "node": "n1", "settings": {"a": "b"}}]}`, "no such setting"},
		"missing file":     {"mesh.json", `{"schema": 1, "config": [{"module": "shop", "files": ["b.env"]}]}`, "read b.env"},
	} {
		t.Run(name, func(t *testing.T) {
			m.repo.Run("reset", "--hard")
			m.repo.Write(c.file, c.text)
			m.propose(name)
			m.as(t).run("plan", "--ref", "pr").wantExit(exitFailed).wantStdout(c.want)
		})
	}
	viewer.run("plan", "--ref", "nosuch").wantExit(exitFailed).wantStderr("read nosuch")
	for _, args := range []string{"--ref=", "--ref pr n1", "--prune", "-o markdown", "--ref pr --repo " + repository} {
		viewer.run(strings.Fields("plan " + args)...).wantExit(exitUsage)
	}
	if after := m.desiredState(); after != before {
		t.Errorf("desired state after the plans:\n%swant:\n%s", after, before)
	}
}

func TestPlanRefShowsOnlyWhatTheMergeChanges(t *testing.T) {
	m := newGitMesh(t)
	writeMeshFile := func(assignments, theme string) {
		m.repo.Write("mesh.json", `{"schema": 1, "assignments": [`+assignments+`
			{"module": "builder", "node": "b"}, {"module": "shop", "node": "n1"}],
			"config": [{"module": "shop", "plain": {"THEME": "`+theme+`"}}]}`)
	}
	m.writeApp("shop", "shop", "", "")
	writeMeshFile("", "dark")
	m.repo.Commit("Add the shop")
	m.mustRun("repo add " + m.repo.URL() + " --state")
	m.repo.Write("shop/page.html", "new")
	writeMeshFile("", "light")
	m.propose("Edit the shop")

	m.repo.Run("reset", "--hard")
	m.writeApp("blog", "blog", "", "")
	writeMeshFile(`{"module": "blog", "node": "n2"},`, "dark")
	m.repo.Commit("Add the blog")
	m.mustRun("build --behind", "apply --behind -y", "push --behind -y")
	plan := decodeOutput[api.RefPlan](m.mustRun("plan --ref pr --prune -o json"))
	if got, want := fmt.Sprint(plan.Builds, plan.Removed, plan.Releases, len(plan.State.Changes)), "[shop] [] map[shop:[n1]] 1"; got != want {
		t.Errorf("builds, removals, releases and changes of mesh.json = %s, want %s", got, want)
	}

	writeMeshFile(`{"module": "blog", "node": "n2"},`, "blue")
	m.repo.Commit("Choose another theme")
	m.mustRun("repo refresh")
	m.run("plan", "--ref", "pr").wantExit(exitFailed).wantStdout(`"mesh.json" conflicts with the watched ref; rebase it`)
}

func TestPlanRefShowsTheChangesOfAModuleWithAProcfile(t *testing.T) {
	m := newGitMesh(t)
	write := func(env, lines string) {
		m.repo.Write("shop/Procfile", lines)
		m.repo.Write("shop/module.json", `{"name": "shop", "procfile": {"file": "Procfile"},
			"artifacts": {"app": {"kind": "upstream", "reference": "`+m.host+`/app:1"}},
			"resources": [{"id": "server", "type": "container", "artifact": "app", "env": {`+env+`}}]}`)
	}
	write("", "web: serve\nclock: tick\n")
	m.repo.Commit("Add the shop")
	m.mustRun("repo add "+m.repo.URL(), "build --behind", "assign shop --node n1", "push --behind -y")

	write("", "web: serve\n\nnot a process\n")
	m.propose("Break the Procfile")
	m.run("plan", "--ref", "pr").wantExit(exitFailed).wantStdout("line 3 of the Procfile")

	write(`"THEME": "dark"`, "web: serve\r\nworker: work\r\n")
	m.propose("Replace the clock")
	m.mustRun("plan --ref pr").wantStdout("THEME", "- remove    container shop/clock", "+ create    container shop/worker")
	planned := decodeOutput[api.RefPlan](m.mustRun("plan --ref pr -o json"))
	m.repo.Commit("Replace the clock")
	m.mustRun("build --behind")
	merged := decodeOutput[api.PlanOut](m.mustRun("plan n1 -o json"))
	if got, want := planned.Nodes[0].Changes, merged.Nodes[0].Changes; !reflect.DeepEqual(got, want) || len(planned.Estimated) > 0 {
		t.Errorf("planned changes = %+v, estimated for %q; want exactly %+v", got, planned.Estimated, want)
	}
}

// seededRepo makes random changes. The module api uses db, all applications but web have the shared input lib, and pool is placed.
type seededRepo struct {
	*gitMesh
	apps []string
	file schema.Mesh
}

func (r *seededRepo) write(name, version string) {
	fields := `"settings": {"text": {"type": "string", "default": ""}, "unused": {"type": "string", "default": ""}},`
	env := `"TEXT": "${text}", "VERSION": "` + version + `"`
	if name != "web" {
		fields += `"inputs": ["lib"],`
	}
	if name == "api" {
		fields += `"requires": [{"name": "sql"}],`
		env += `, "PORT": "${provision.sql.port}"`
	}
	r.writeApp(name, name, fields, env)
}

func (r *seededRepo) writeProvider(port int) {
	r.writeApp("db", "db", fmt.Sprintf(`"provides": [{"name": "sql", "scope": "mesh", "port": %d, "grants": "/var/lib/mesh/db/grants"}],`, port), "")
}

func (r *seededRepo) change(random *rand.Rand) {
	app := r.apps[random.IntN(len(r.apps))]
	node := fmt.Sprint("n", 1+random.IntN(3))
	value := fmt.Sprint(random.IntN(1000))
	assign := func(settings map[string]string) {
		r.file.Assignments = slices.DeleteFunc(r.file.Assignments, func(a schema.MeshAssignment) bool { return a.Module == app && a.Node == node })
		if settings != nil {
			r.file.Assignments = append(r.file.Assignments, schema.MeshAssignment{Module: app, Node: node, Settings: settings})
		}
	}
	changes := []func(){
		func() { r.write(app, value) },
		func() { r.write("pool", value) },
		func() { r.repo.Write(app+"/notes.txt", value) },
		func() { r.repo.Write("README", value) },
		func() { r.repo.Write("lib/shared.txt", value) },
		func() { r.writeProvider(5000 + random.IntN(9)) },
		func() { assign(map[string]string{"text": value}) },
		func() { assign(map[string]string{"unused": value}) },
		func() { assign(nil) },
		func() { r.file.Placements[0].Replicas = 1 + random.IntN(3) },
		func() { r.file.Config = []schema.MeshConfig{{Module: app, Plain: map[string]string{"THEME": value}}} },
		func() { r.file.Stopped = []string{app}[:random.IntN(2)] },
		func() { r.file.Suspended = []string{app}[:random.IntN(2)] },
		func() {
			app = fmt.Sprint("new", random.IntN(2))
			r.apps = append(r.apps, app)
			r.write(app, value)
			assign(map[string]string{})
		},
	}
	changes[random.IntN(len(changes))]()
}

func (r *seededRepo) manifests() (digests map[string]string) {
	r.must(r.Pool.QueryRow(r.t.Context(), `SELECT jsonb_object_agg(module, digest) FROM mesh.manifests`).Scan(&digests))
	return digests
}

// merge runs the commands of the workflows, and returns what the builder and the hosts have done.
func (r *seededRepo) merge() (built, nodes []string, releases map[string][]string) {
	manifests := r.manifests()
	before := r.applied()
	r.repo.Run("update-ref", "refs/heads/main", "pr")
	for _, command := range []string{"build", "apply --prune", "build", "push --no-backup"} {
		r.mustRun(command + " --behind -y --timeout 2m")
	}
	for module, digest := range r.manifests() {
		if manifests[module] != digest {
			built = append(built, module)
		}
	}
	slices.Sort(built)
	releases = map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(r.hosts)) {
		after := r.applied()[node]
		if after.Hash != before[node].Hash {
			nodes = append(nodes, node)
		}
		for module := range r.manifests() {
			if !reflect.DeepEqual(partOf(before[node], module), partOf(after, module)) {
				releases[module] = append(releases[module], node)
			}
		}
	}
	return built, nodes, releases
}

// partOf returns a module's manifest and resources, without the grants and the ordering that other modules cause.
func partOf(d schema.Declaration, module string) []any {
	part := []any{d.Modules[module]}
	for _, resource := range d.Resources {
		if _, isGrant := schema.ParseGrantID(resource.ID); schema.ModuleOf(resource.ID) == module && !isGrant {
			resource.After = nil
			part = append(part, resource)
		}
	}
	return part
}

func TestLongPlanRefPredictsSeededMerges(t *testing.T) {
	r := &seededRepo{gitMesh: newGitMesh(t), apps: []string{"web", "api"}, file: schema.Mesh{
		Schema:      1,
		Assignments: []schema.MeshAssignment{{Module: "builder", Node: "b"}, {Module: "db", Node: "n1"}, {Module: "api", Node: "n2"}, {Module: "web", Node: "n3"}},
		Placements:  []schema.MeshPlacement{{Module: "pool", Replicas: 1, Exclude: []string{"b"}}},
	}}
	r.repo.Write("lib/shared.txt", "")
	r.writeProvider(5432)
	for _, name := range []string{"web", "api", "pool"} {
		r.write(name, "")
	}
	r.repo.Commit("Add the modules")
	r.mustRun("repo add " + r.repo.URL() + " --state")
	random := testenv.Rand(t)
	for step := range 200 {
		for range 1 + random.IntN(2) {
			r.change(random)
		}
		text, err := r.file.Text()
		r.must(err)
		r.repo.Write("mesh.json", string(text))
		r.propose(fmt.Sprint("Change ", step))
		before := r.desiredState()
		plan := decodeOutput[api.RefPlan](r.mustRun("plan --ref pr --prune -o json"))
		if after := r.desiredState(); after != before {
			t.Fatalf("change %d: desired state after the plan:\n%swant:\n%s", step, after, before)
		}
		planned := fmt.Sprint(plan.Builds, pushes.NodeNames(plan.Nodes), plan.Releases)
		t.Log(planned)
		if merged := fmt.Sprint(r.merge()); planned != merged {
			t.Errorf("change %d: planned builds, nodes and releases = %s, want %s\n%s", step, planned, merged, r.repo.Run("show", "pr"))
		}
	}
}
