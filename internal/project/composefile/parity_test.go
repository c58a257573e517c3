package composefile

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// Each txtar archive in testdata/projects holds a Compose project. The test runs the project under Docker
// Compose and on a Mesh host, and compares the containers. In an archive, update/ holds the project's second
// version and logs/SERVICE holds a service's expected output. The placeholder BASE stands for a BusyBox
// image, and UNIQUE for an unused name.
func TestLongContainersMatchDockerCompose(t *testing.T) {
	t.Parallel()
	projects, err := filepath.Glob("testdata/projects/*.txtar")
	must(t, err)
	for _, file := range projects {
		name := strings.TrimSuffix(filepath.Base(file), ".txtar")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDocker(t, fmt.Sprintf("import%d-%s", os.Getpid(), name))
			releases := readProjectVersions(t, file, strings.NewReplacer("BASE", d.importBusyBox(), "UNIQUE", "named-"+d.name))
			want := runCompose(d, releases)
			n, dir := newNode(d), t.TempDir()
			for i, release := range releases {
				n.deploy(composeFileIn(release.write(t, dir)))
				for service, expected := range want[i] {
					id := engine.Name(d.name, "shop/"+slugify(service))
					d.expectLogs(id, release["logs/"+service])
					// Mesh adds two aliases: the module's name and the resource's id.
					expected.Aliases = slices.Sorted(slices.Values(appendUnique(expected.Aliases, "shop", slugify(service))))
					if _, got := d.inspectContainer(id); !bytes.Equal(mustMarshalJSON(t, got), mustMarshalJSON(t, expected)) {
						t.Errorf("release %d, service %s:\n   Mesh: %s\nCompose: %s", i+1, service, mustMarshalJSON(t, got), mustMarshalJSON(t, expected))
					}
				}
			}
		})
	}
}

func readProjectVersions(t *testing.T, file string, placeholders *strings.Replacer) []tree {
	project, err := txtar.ParseFile(file)
	must(t, err)
	releases := []tree{{}, {}}
	for _, f := range project.Files {
		release := releases[0]
		name, isUpdate := strings.CutPrefix(f.Name, "update/")
		if isUpdate {
			release = releases[1]
		}
		release[name] = placeholders.Replace(string(f.Data))
	}
	return slices.DeleteFunc(releases, func(release tree) bool { return len(release) == 0 })
}

func composeFileIn(dir string) string { return cmp.Or(Find(dir), Find(filepath.Join(dir, "deploy"))) }

// composeCommand returns the command that runs Docker Compose: $MESH_TEST_COMPOSE if set, "docker compose" if
// it works, and otherwise "docker-compose".
var composeCommand = sync.OnceValue(func() []string {
	if program := os.Getenv("MESH_TEST_COMPOSE"); program != "" {
		return []string{program}
	}
	if exec.Command("docker", "compose", "version").Run() == nil {
		return []string{"docker", "compose"}
	}
	return []string{"docker-compose"}
})

// runCompose runs each version of a project under Docker Compose, and returns each version's containers by
// service name.
func runCompose(d docker, versions []tree) []map[string]containerSnapshot {
	if _, err := exec.LookPath(composeCommand()[0]); err != nil {
		d.t.Skip("Docker Compose is not installed; run scripts/deps")
	}
	dir := d.t.TempDir()
	run := func(args ...string) {
		d.runIn(filepath.Dir(composeFileIn(dir)), slices.Concat(composeCommand(), []string{"-p", d.name}, args)...)
	}
	defer run("down", "--volumes", "--rmi", "local", "--timeout", "0")
	var all []map[string]containerSnapshot
	for _, release := range versions {
		release.write(d.t, dir)
		run("up", "--detach", "--force-recreate")
		services := map[string]containerSnapshot{}
		for id := range strings.FieldsSeq(d.run("ps", "-aq", "--filter", "label=com.docker.compose.project="+d.name)) {
			service, observed := d.inspectContainer(id)
			d.expectLogs(id, release["logs/"+service])
			services[service] = observed
		}
		if len(services) == 0 {
			d.t.Fatal("Docker Compose created no container")
		}
		all = append(all, services)
	}
	return all
}
