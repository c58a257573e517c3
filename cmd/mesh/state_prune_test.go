package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestWorkflowOfOneRepositoryLeavesOtherApplicationsRunning(t *testing.T) {
	m := newCommitMesh(t, "wiki")
	other := testenv.Git(t)
	other.Write("module.json", `{"name": "shop", "artifacts": {"app": {"kind": "upstream", "reference": "`+m.host+`/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "env": {"VERSION": "1"}}]}`)
	other.Commit("Add the shop")
	m.mustRun("repo add "+other.URL(), "config set shop --plain THEME=1", "deploy shop --exclude b,n2 -y")

	m.more = `, "placements": [], "stopped": [], "repositories": [{"url": "` + m.repo.URL() + `"}]`
	m.deploy(m.commit(), "--prune").wantExit(exitDone).wantStderr("not pruned: ", "placement shop")
	m.mustRun("push --behind -y", "repo show "+other.URL())
	m.wantServed("shop=1 wiki=1")

	m.mustRun("stop shop -y")
	m.change("wiki", "2")
	m.deploy(m.commit(), "--prune").wantExit(exitDone)
	m.mustRun("export").wantStdout("\"stopped\": [\n    \"shop\"")
}

func TestPruneRemovesOnlyWhatTheSameFileHasStated(t *testing.T) {
	m := newMeshForExport(t)
	checkout := func(origin string) func(fields string) result {
		repo := testenv.Git(t)
		repo.Run("remote", "add", "origin", origin)
		repo.Write(".git", "gitdir: "+repo.Bare)
		return func(fields string) result {
			repo.Write("mesh.json", `{"schema": 1, `+fields+`}`)
			return m.run("apply", "-f", filepath.Join(repo.Dir, "mesh.json"), "--prune", "-y").wantExit(exitDone)
		}
	}
	shop := checkout("https://forge.example/shop.git")
	shopInCI := checkout("https://ci:token@forge.example/shop")
	wiki := checkout("git@forge.example:wiki.git")
	for _, list := range []struct{ field, entry, name string }{
		{"repositories", `{"url": "https://forge.example/more.git"}`, "more.git"},
		{"environments", `{"url": "` + repository + `", "name": "staging", "ref": "next"}`, "staging"},
		{"assignments", `{"module": "web", "node": "n2"}`, `"node": "n2"`},
		{"placements", `{"module": "motd", "replicas": 1}`, `"replicas": 1`},
		{"pools", `{"name": "batch"}`, "batch"},
		{"quotas", `{"tenant": "sales", "limits": {"cpu": 4000}}`, "sales"},
		{"counts", `{"module": "db", "container": "run", "count": 1}`, `"container": "run"`},
		{"shared-hosts", `{"host": "example.org", "modules": ["db", "web"]}`, "example.org"},
		{"stopped", `"web"`, "\"stopped\": [\n"},
		{"suspended", `"web"`, "    \"web\"\n"},
		{"config", `{"module": "db", "plain": {"THEME": "dark"}}`, "THEME"},
		{"roles", `{"name": "auditor", "actions": ["mesh:nodes:read"]}`, "auditor"},
	} {
		t.Run(list.field, func(t *testing.T) {
			stated := `"` + list.field + `": [` + list.entry + `]`
			empty := `"` + list.field + `": []`
			want := func(step string, exists bool) {
				t.Helper()
				if exported := m.exportEntries(); strings.Contains(exported, list.name) != exists {
					t.Fatalf("after %s: the entry exists = %t, want %t:\n%s", step, !exists, exists, exported)
				}
			}
			shop(stated)
			wiki(empty).wantStdout("not pruned: it is stated in forge.example/shop/mesh.json")
			m.applyDocument(`{"schema": 1, `+empty+`}`, "--prune").wantExit(exitDone)
			want("other files lack it", true)
			wiki(stated)
			shop(empty).wantStdout("not pruned: it is stated in forge.example/wiki/mesh.json")
			want("one of two files has dropped it", true)
			shop(stated)
			wiki(empty)
			shopInCI(empty)
			want("both files have dropped it", false)
		})
	}
}
