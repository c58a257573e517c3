package host_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/internal/protocol/process"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// useImageWithApacheSignal adds files to a base image, and gives it the STOPSIGNAL of php:apache.
func (n *node) useImageWithApacheSignal(base carried.Maker, files map[string]string, entrypoint ...string) {
	t := n.t
	assembled, err := base(t.Context(), t.TempDir())
	check(t, err)
	index, err := layout.ImageIndexFromPath(assembled.Dir)
	check(t, err)
	listed, err := index.IndexManifest()
	check(t, err)
	image, err := index.Image(listed.Manifests[0].Digest)
	check(t, err)
	files["node"] = n.name
	image, err = mutate.AppendLayers(image, static.NewLayer(buildTar(t, files), types.OCIUncompressedLayer))
	check(t, err)
	file, err := image.ConfigFile()
	check(t, err)
	config := file.Config
	config.StopSignal = "SIGWINCH"
	config.WorkingDir = "/app"
	config.Entrypoint = entrypoint
	config.Cmd = nil
	image, err = mutate.Config(image, config)
	check(t, err)
	dir, err := layout.Write(t.TempDir(), empty.Index)
	check(t, err)
	check(t, dir.AppendImage(image))
	n.image = n.pushOCILayout("modules/m/server", string(dir))
}

// declareProcfile returns the containers that a build derives from the lines. They share the directory /jobs.
func (n *node) declareProcfile(source procfile.Source, lines map[string]string) []schema.Resource {
	for name, command := range lines {
		source.Procfile += name + ": " + command + "\n"
	}
	resources, _, err := procfile.Apply(&schema.Module{Procfile: &schema.Procfile{}, Resources: []schema.Resource{{
		ID: "server", Type: schema.TypeContainer, Artifact: "server", Networks: []string{"none"},
		Mounts: []schema.Mount{{Source: jobsDirectory, Target: "/jobs", Create: true}},
	}}}, source)
	check(n.t, err)
	for i := range resources {
		r := &resources[i]
		if strings.HasPrefix(r.ID, "sigint") {
			r.StopSignal = "SIGINT"
		}
		r.ID = "m/" + r.ID
		r.Artifact = ""
		r.Image = n.image
	}
	return resources
}

const jobsDirectory = "/var/lib/mesh/m/jobs"

// assertJobsFinishDuringDeploy replaces running processes, each of which keeps a ledger under its name.
func assertJobsFinishDuringDeploy(t *testing.T, n *node, source procfile.Source, lines map[string]string) {
	ledger := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(n.localPath(jobsDirectory), name))
		return strings.Join(strings.Fields(string(text)), " ")
	}
	resources := n.declareProcfile(source, lines)
	n.mustApply(resources...)
	for name := range lines {
		eventually(t, name+" has started", func() bool { return ledger(name) != "" })
	}
	for i := range resources {
		resources[i].Entrypoint = []string{"sleep", "86400"}
	}
	n.mustApply(resources...)
	for _, name := range slices.Sorted(maps.Keys(lines)) {
		t.Run(name, func(t *testing.T) {
			want := "started SIGTERM finished"
			if strings.HasPrefix(name, "sigint") {
				want = "started SIGINT finished"
			}
			assertEqual(t, "ledger of "+lines[name], ledger(name), want)
		})
	}
}

func TestWorkerFinishesItsJobDuringADeployOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImageWithApacheSignal(carried.Busybox, map[string]string{"app/work*": `#!/bin/sh
trap 'echo SIGTERM >>/jobs/$1; sleep 1 && echo finished >>/jobs/$1; exit' TERM
echo started >>/jobs/$1
sleep 86400 &
wait
`})
		assertJobsFinishDuringDeploy(t, n, procfile.Source{}, map[string]string{"web": "./work web", "list": "./work list 2>&1; echo ended"})
	})
}

// nodeWorker has a child process for its job, which fails if that gets the signal too.
const nodeWorker = `const record = word => require("fs").appendFileSync("/jobs/" + process.argv[2], word + "\n");
const job = require("child_process").spawn("cat");
job.on("exit", code => { require("fs").writeSync(1, "done\n"); record(code === 0 ? "finished" : "failed"); process.exit(); });
for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => { record(signal); setTimeout(() => job.stdin.end(), 2000); });
record("started");`

func TestLongWorkerFinishesItsJobWithEachFormOfLine(t *testing.T) {
	t.Parallel()
	const pkg = `{"scripts": {"work": "node worker.js"}}`
	lines := map[string]string{
		"web":         "echo warm; node worker.js web",
		"plain":       "node worker.js plain",
		"list":        "echo warm; node worker.js list",
		"comment":     "node worker.js comment # sends mail",
		"redirection": "node worker.js redirection 2>&1",
		"npm":         "npm run work -- npm",
		"script":      "./start.sh",
		"pipeline":    "node worker.js pipeline | cat",
		"loop":        "while true; do node worker.js loop; done",
		"sigint":      "node worker.js sigint; echo ended",
	}
	for name, c := range map[string]struct{ shell, language string }{
		"bundle with dash":     {"/bin/dash", buildrules.Node},
		"Dockerfile with bash": {"/bin/bash", ""},
	} {
		t.Run(name, func(t *testing.T) {
			shell, err := os.ReadFile(c.shell)
			check(t, err)
			n := newNode(t)
			n.useImageWithApacheSignal(carried.Node, map[string]string{
				"usr/bin/sh*": string(shell), "app/package.json": pkg, "app/worker.js": nodeWorker, "app/start.sh*": "#!/bin/sh\nnode worker.js script\n",
			}, buildrules.Entrypoint(lines["web"])...)
			assertJobsFinishDuringDeploy(t, n, procfile.Source{PackageJSON: pkg, Languages: map[string]string{"server": c.language}}, lines)
		})
	}
}

func TestSupervisedProcessGetsItsArgumentsAndReportsItsExitCode(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.useImageWithApacheSignal(carried.Busybox, map[string]string{})
	once := n.appContainer("m/once", "two words", "7")
	once.RunOnce = true
	once.StopSignal = "SIGTERM"
	once.Entrypoint = []string{"sh", "-c", `[ $$ != 1 ] && [ "$signal" = own ] && exit "$2"`, "sh"}
	once.Env = map[string]string{process.Variable: "once", "signal": "own"}
	n.applyExpecting(host.OutcomeFailed, "code 7", once)
}

// The image has no shell, so this also shows that its processes then run without the supervisor.
func TestModuleNameDoesNotResolveToAWorker(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	resources := n.declareProcfile(procfile.Source{}, map[string]string{"web": "/app run", "bot": "/app run"})
	resources = append(resources, n.appContainer("m/cache", "run"))
	for i := range resources {
		resources[i].Networks = []string{"team"}
	}
	n.mustApply(resources...)
	for id, want := range map[string]bool{"server": true, "bot": false, "cache": true} {
		t.Run(id, func(t *testing.T) {
			found, err := n.engineClient().ContainerInspect(t.Context(), n.inspectContainer("m/"+id).ID, client.ContainerInspectOptions{})
			check(t, err)
			aliases := found.Container.NetworkSettings.Networks[fmt.Sprintf("mesh.%s.team", n.name)].Aliases
			assertEqual(t, "has the module's name", slices.Contains(aliases, "m"), want)
			assertEqual(t, "has its own name", slices.Contains(aliases, id), true)
		})
	}
}
