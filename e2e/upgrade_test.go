package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// sourceClone is a clone of the repository that the mesh's own modules are built from.
type sourceClone struct {
	testMesh
	dir string
}

func (l testMesh) cloneSource() sourceClone {
	l.t.Helper()
	s := sourceClone{l, filepath.Join(l.t.TempDir(), "mesh")}
	l.mustRun("git", "clone", "-q", filepath.Join(shared.repositories, "mesh.git"), s.dir)
	return s
}

// insertAfter inserts text after the first occurrence of marker in a module's file.
func (s sourceClone) insertAfter(file, marker, text string) {
	s.t.Helper()
	s.replaceFirst(file, marker, marker+text)
}

// replaceFirst replaces the first occurrence of oldText with newText in a module's file.
func (s sourceClone) replaceFirst(file, oldText, newText string) {
	s.t.Helper()
	path := filepath.Join(s.dir, "modules", file)
	content, err := os.ReadFile(path)
	before, rest, found := strings.Cut(string(content), oldText)
	if err != nil || !found {
		s.t.Fatalf("%s has no %q: %v", file, oldText, err)
	}
	if err := os.WriteFile(path, []byte(before+newText+rest), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

// commitAndExpectOutdatedModules commits and pushes the edits, and checks that exactly the given modules then
// need a rebuild.
func (s sourceClone) commitAndExpectOutdatedModules(message string, modules ...string) (commit string) {
	s.t.Helper()
	s.mustRun("git", "-C", s.dir, "commit", "-q", "--all", "-m", message)
	s.mustRun("git", "-C", s.dir, "push", "-q")
	var behind []string
	s.waitFor(fmt.Sprintf("%v are behind", modules), func() bool { behind = s.modulesBehind(); return len(behind) > 0 })
	if !slices.Equal(behind, modules) {
		s.t.Errorf("behind = %v, want %v", behind, modules)
	}
	return s.mustRun("git", "-C", s.dir, "rev-parse", "HEAD")
}

func (l testMesh) modulesBehind() []string {
	l.t.Helper()
	var out api.BehindOut
	l.runMeshJSON(&out, "behind")
	names := make([]string, len(out.Modules))
	for i, m := range out.Modules {
		names[i] = m.Module
	}
	slices.Sort(names)
	return names
}

// runMeshJSON runs the mesh CLI and decodes its JSON output.
func (l testMesh) runMeshJSON(into any, args ...string) {
	l.t.Helper()
	if err := testenv.DecodeJSON(l.mustRun("mesh", append(args, "-o", "json")...), into); err != nil {
		l.t.Fatalf("%v: %v", args, err)
	}
}

// runningImage returns the image of a module's container.
func (l testMesh) runningImage(module string) string {
	l.t.Helper()
	return l.onlyContainer(module).Config.Image
}

// upgradeAndVerify builds and pushes the out-of-date modules. It checks that each given module keeps running
// its old image until the push, and afterwards runs a new image that is in the registry.
func (l testMesh) upgradeAndVerify(modules ...string) {
	l.t.Helper()
	before := map[string]string{}
	for _, module := range modules {
		before[module] = l.runningImage(module)
	}
	l.mustRun("mesh", "build", "--behind")
	for _, module := range modules {
		if now := l.runningImage(module); now != before[module] {
			l.t.Errorf("%s changed to %s before the push", module, now)
		}
	}
	l.mustRun("mesh", "push", "--behind", "-y")
	verifyOutput := l.runVerify()
	for _, module := range modules {
		_, digest, _ := strings.Cut(l.runningImage(module), "@")
		if strings.HasSuffix(before[module], digest) {
			l.t.Errorf("%s still runs its old image", module)
		}
		if !strings.Contains(verifyOutput, fmt.Sprintf("ok    %-11s %.19s", module, digest)) {
			l.t.Errorf("%s runs %s, which verify does not list:\n%s", module, digest, verifyOutput)
		}
	}
	if behind := l.modulesBehind(); len(behind) > 0 {
		l.t.Errorf("still behind: %v", behind)
	}
}

// controllerVersion returns the commit that the running controller was built from.
func (l testMesh) controllerVersion() string {
	l.t.Helper()
	var status api.Status
	l.runMeshJSON(&status, "status")
	return status.Version
}

// runVerify returns the output of mesh-genesis verify.
func (l testMesh) runVerify() string {
	l.t.Helper()
	return l.mustRun("mesh-genesis", "verify", "--dir", shared.dir)
}

// controllerMain is the path of the controller's entry point in the mesh's own source repository, relative to
// modules/.
const controllerMain = "controller/controller/controller.go"

func TestLongControlPlaneUpgradesByBuildAndPush(t *testing.T) {
	l := sharedMesh(t)
	s := l.cloneSource()
	s.insertAfter(controllerMain, `"Run the mesh's control plane`, " of today")
	commit := s.commitAndExpectOutdatedModules("controller: change help text", "controller")
	l.upgradeAndVerify("controller")
	if version := l.controllerVersion(); version != commit {
		t.Errorf("controller version = %s, want %s", version, commit)
	}
	for _, module := range []string{"catalogue", "builder"} {
		s.insertAfter(module+"/cmd/mesh-"+module+"/main.go", "func main() {\n", "\tprintln(\"another\")\n")
	}
	s.commitAndExpectOutdatedModules("catalogue, builder: print a line", "builder", "catalogue")
	l.upgradeAndVerify("builder", "catalogue")
	l.buildProbeModule("noticed").unassignAndRemoveRepository() // building a throwaway module shows that the upgraded catalogue and builder work
}

// Builds and pushes run continuously during the upgrade. None may be rejected, and all must be recorded.
func TestLongControllerUpgradeLosesNoRequests(t *testing.T) {
	l := sharedMesh(t)
	s := l.cloneSource()
	// A build of the module that is being pushed could outdate a plan, and that push would rightly be refused.
	probe, assigned := l.buildProbeModule("streamed"), l.buildProbeModule("assigned")
	s.insertAfter(controllerMain, `"Run the mesh's control plane`, " of another day")
	commit := s.commitAndExpectOutdatedModules("controller: change help text", "controller")
	l.mustRun("mesh", "build", "controller")

	replaced := make(chan struct{})
	var clients sync.WaitGroup
	built, pushed := map[string]bool{}, map[int64]bool{}
	for _, request := range []func(round int){
		func(round int) {
			var out api.BuildWatchOut
			probe.commitNumberedChange(round)
			l.runMeshJSON(&out, "build", "streamed")
			for _, build := range out.Builds {
				built[build.ID] = true
			}
		},
		func(round int) {
			var out api.PushOut
			l.mustRun("mesh", "assign", "assigned", "--node", node, "--set", fmt.Sprintf("round=%d", round))
			l.runMeshJSON(&out, "push", node, "-y")
			for _, push := range out.Nodes {
				pushed[push.Generation] = true
			}
		},
	} {
		clients.Go(func() {
			for round, after := 1, 0; after < 3; round++ {
				request(round)
				select {
				case <-replaced:
					after++
				default:
				}
			}
		})
	}
	l.waitFor("the new controller responds", func() bool { return l.controllerVersion() == commit })
	close(replaced)
	clients.Wait()

	var builds api.BuildListOut
	l.runMeshJSON(&builds, "builds", "--module", "streamed")
	for _, build := range builds.Builds {
		if build.State != string(schema.OutcomeBuilt) && build.State != string(schema.OutcomeUnchanged) {
			t.Errorf("build %s: state = %s, want built or unchanged: %v", build.ID, build.State, build.Error)
		}
		delete(built, build.ID)
	}
	if len(built) > 0 || len(builds.Builds) < 4 {
		t.Errorf("listed %d builds, want at least 4; missing: %v", len(builds.Builds), built)
	}
	var history api.NodeHistoryOut
	l.runMeshJSON(&history, "node", "history", node, "--limit", "100")
	for _, generation := range history.Generations {
		if pushed[generation.Generation] && generation.State != api.NodeApplied && generation.State != "superseded" {
			t.Errorf("generation %d: state = %s, want applied or superseded: %s", generation.Generation, generation.State, generation.Cause)
		}
		delete(pushed, generation.Generation)
	}
	if len(pushed) > 0 {
		t.Errorf("generations missing from the history: %v", pushed)
	}
	var shown api.NodeShowOut
	l.runMeshJSON(&shown, "node", "show", node)
	if time.Since(shown.Node.LastReport) > time.Minute || shown.Node.Applied != shown.Node.Pushed {
		t.Errorf("applied = %d, want %d; last report at %s, want within a minute", shown.Node.Applied, shown.Node.Pushed, shown.Node.LastReport)
	}
	probe.unassignAndRemoveRepository()
	assigned.unassignAndRemoveRepository()
}

// The test deploys a catalogue and a builder that crash, and a controller that hangs. The host must roll them
// back by itself, the CLI must show the cause, and a corrected commit must then deploy.
func TestLongBrokenControlPlaneUpgradeRollsBack(t *testing.T) {
	l := sharedMesh(t)
	s := l.cloneSource()
	broken := map[string]string{
		"controller": "\ttime.Sleep(time.Hour)\n",
		"catalogue":  "\tpanic(\"this catalogue crashes\")\n",
		"builder":    "\tpanic(\"this builder crashes\")\n",
	}
	before := map[string]string{}
	for module, line := range broken {
		before[module] = l.runningImage(module)
		file, funcStart := module+"/cmd/mesh-"+module+"/main.go", "func main() {\n"
		if module == "controller" {
			file, funcStart = controllerMain, "func Main(plugins ...extension.Extension) {\n"
		}
		s.insertAfter(file, funcStart, line)
	}
	s.replaceFirst("controller/module.json", `"window": 60`, `"window": 15`) // shorten the wait for the rollback
	version := l.controllerVersion()
	s.commitAndExpectOutdatedModules("none of these starts", "builder", "catalogue", "controller")
	l.mustRun("mesh", "build", "--behind")
	out, err := l.tryRun("mesh", "push", "--behind", "-y")
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 4 || !strings.Contains(out, api.NodeRolledBack) {
		t.Errorf("push: err = %v, want exit code 4 and a rollback\n%s", err, out)
	}
	if now := l.controllerVersion(); now != version {
		t.Errorf("controller version after rollback = %s, want %s", now, version)
	}
	causes := map[string]string{"controller": "not healthy within", "catalogue": "this catalogue crashes", "builder": "this builder crashes"}
	for module, words := range causes {
		if now := l.runningImage(module); now != before[module] {
			t.Errorf("%s: image = %s, want %s", module, now, before[module])
		}
		for command, text := range map[string]string{"push": fmt.Sprint(out, err), "status": l.mustRun("mesh", "status", module)} {
			if !strings.Contains(text, words) {
				t.Errorf("mesh %s does not print %q:\n%s", command, words, text)
			}
		}
	}
	if out := l.mustRun("mesh", "status"); !strings.Contains(out, api.NodeRolledBack) {
		t.Errorf("mesh status does not show the rollback:\n%s", out)
	}
	s.mustRun("git", "-C", s.dir, "revert", "--no-edit", "HEAD")
	s.insertAfter(controllerMain, `"Run the mesh's control plane`, ", corrected")
	s.commitAndExpectOutdatedModules("corrected", "builder", "catalogue", "controller")
	l.mustRun("mesh", "build", "--behind")
	l.mustRun("mesh", "push", "--behind", "-y")
	if now := l.controllerVersion(); now == version {
		t.Errorf("controller version is still %s, want the corrected one", now)
	}
	l.buildProbeModule("corrected").unassignAndRemoveRepository()
}

// probeModule is a small module for checking that commits can be built and pushed.
type probeModule struct {
	testMesh
	name, dir string
}

func (l testMesh) buildProbeModule(name string) probeModule {
	l.t.Helper()
	s, bare := probeModule{l, name, filepath.Join(l.t.TempDir(), name)}, filepath.Join(shared.repositories, name+".git")
	l.mustRun("rm", "-rf", bare)
	l.mustRun("git", "init", "-q", "--bare", "--initial-branch=main", bare)
	l.mustRun("git", "clone", "-q", bare, s.dir)
	module := `{
  "name": "` + name + `",
  "settings": { "round": { "type": "integer", "default": 0 } },
  "artifacts": { "files": { "kind": "archive", "path": "files" } },
  "resources": [
    { "id": "files", "type": "archive", "artifact": "files", "path": "/srv/` + name + `/files" },
    { "id": "round", "type": "file", "path": "/srv/` + name + `/round", "content": "${round}" }
  ]
}`
	if err := errors.Join(os.Mkdir(filepath.Join(s.dir, "files"), 0o755), os.WriteFile(filepath.Join(s.dir, "module.json"), []byte(module), 0o644)); err != nil {
		l.t.Fatal(err)
	}
	s.commitNumberedChange(0)
	l.mustRun("mesh", "repo", "add", shared.gitURL+"/"+name+".git", "--watch", "/var/lib/mesh/repositories/"+name+".git")
	l.waitFor("the catalogue finds the module", func() bool { return slices.Contains(l.modulesBehind(), name) })
	l.mustRun("mesh", "build", name)
	return s
}

func (s probeModule) commitNumberedChange(round int) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, "files", "round"), []byte(strconv.Itoa(round)), 0o644); err != nil {
		s.t.Fatal(err)
	}
	s.mustRun("git", "-C", s.dir, "add", "--all")
	s.mustRun("git", "-C", s.dir, "commit", "-q", "--allow-empty", "-m", strconv.Itoa(round))
	s.mustRun("git", "-C", s.dir, "push", "-q", "origin", "HEAD:main")
}

func (s probeModule) unassignAndRemoveRepository() {
	s.t.Helper()
	if slices.ContainsFunc(s.listAssignments(), func(a api.Assignment) bool { return a.Module == s.name }) {
		s.mustRun("mesh", "unassign", s.name, "--node", node, "-y")
		s.mustRun("mesh", "push", "--behind", "-y")
	}
	s.mustRun("mesh", "repo", "rm", shared.gitURL+"/"+s.name+".git", "-y")
}
