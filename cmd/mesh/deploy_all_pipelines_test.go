package main

import (
	"fmt"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestPipelinesOfOtherRepositoriesDoNotFailEachOther(t *testing.T) { runPipelinesAtOnce(t, 4, 2) }

func TestLongPipelinesOfTenRepositoriesRunAtOnce(t *testing.T) { runPipelinesAtOnce(t, 10, 20) }

// runPipelinesAtOnce deploys a new commit of each repository in each round. All modules are on the same two nodes.
func runPipelinesAtOnce(t *testing.T, count, rounds int) {
	m := newGitMesh(t)
	nodes := []string{"n1", "n2"}
	repositories := map[string]*testenv.Repo{}
	commit := func(module string, version int) string {
		repositories[module].Write("module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}},
			"resources": [{"id": "run", "type": "container", "artifact": "app", "env": {"VERSION": "%d"}}]}`, module, m.host, version))
		return repositories[module].Commit("Change " + module)
	}
	for i := range count {
		module := fmt.Sprint("app", i)
		repositories[module] = testenv.Git(t)
		commit(module, 0)
		m.mustRun("repo add "+repositories[module].URL(), "build "+module, "assign "+module+" --node n1", "assign "+module+" --node n2")
	}
	m.mustRun("push --behind -y")
	for version := 1; version <= rounds; version++ {
		commits := map[string]string{}
		for module := range repositories {
			commits[module] = commit(module, version)
		}
		results := make(chan result, count)
		var pipelines sync.WaitGroup
		for module, repository := range repositories {
			pipelines.Go(func() {
				results <- m.run("deploy", "--all", "--commit", commits[module], "--repo", repository.URL(), "-y")
			})
		}
		pipelines.Wait()
		for range count {
			(<-results).wantExit(exitDone)
		}
		for module := range repositories {
			for _, node := range nodes {
				if got := m.container(node, module).Env["VERSION"]; got != fmt.Sprint(version) {
					t.Fatalf("%s serves version %s of %s, want %d", node, got, module, version)
				}
			}
		}
	}
}
