package e2e

import (
	"crypto/rand"
	"fmt"
	random "math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// A journey plays two people and a pipeline who work on one application with the real CLI. After each step:
//
//  1. Exit code 0 means that the predicted commit, images and config serve. A refusal has changed nothing.
//  2. Every acknowledged write is readable, unless the step asked to delete it.
//  3. The hint of a refusal works, and keeps rule 2.
//  4. Status, behind, plan and the dashboard agree on what is behind, and on the commit that serves.
//
// MESH_SOAK_SEED chooses the order of the steps. Add a step for each new command that changes a module.
func TestJourney(t *testing.T) { newJourney(t).play(journeySteps, len(journeySteps)) }

func TestLongJourneyUndoesMistakes(t *testing.T) { newJourney(t).play(dataSteps, len(dataSteps)) }

func TestLongJourneySurvivesFailedReleases(t *testing.T) {
	newJourney(t).play(releaseSteps, len(releaseSteps))
}

func TestSoakJourney(t *testing.T) {
	kinds := slices.Concat(journeySteps, releaseSteps, dataSteps)
	newJourney(t).play(kinds, testenv.Scale(3*len(kinds), 500))
}

type journey struct {
	testMesh
	model  journeyModel
	random *random.Rand
	module string
	image  movingTags
	origin revision // the head of the shared branch
	serial int

	owner, teammate, pipeline *checkout
	watched                   *watchedRepository
}

func newJourney(t *testing.T) *journey {
	l := meshWithIngress(t)
	j := &journey{
		testMesh: l, random: testenv.Rand(t), module: "journey-" + strings.ToLower(rand.Text()[:4]), image: newMovingTags(l),
		origin: revision{service: "web", volume: "files"},
	}
	j.image.moveTo(t, j.model.tag)
	j.owner = &checkout{revision: j.origin, t: t, operator: "operator", dir: t.TempDir(), context: filepath.Join(shared.dir, "operator.json")}
	mustSucceed(t, os.CopyFS(j.owner.dir, os.DirFS("testdata/journey")))
	j.owner.save(j.image.String())
	bare := t.TempDir()
	j.owner.run("git init -q --bare -b main %s; git init -q -b main; git remote add origin %[1]s; git add .; git commit -qm Start", bare)
	j.watched = newWatchedRepository(j.owner, j.module)
	t.Cleanup(j.deleteModule)
	j.launch()
	j.owner.run("git add module.json; git commit -qm Launch; git push -qu origin main")
	j.teammate, j.pipeline = j.invite("teammate", bare), j.invite("pipeline", bare)
	return j
}

func (j *journey) invite(operator, repository string) *checkout {
	c := &checkout{revision: j.origin, t: j.t, operator: operator, dir: j.t.TempDir(), context: filepath.Join(j.t.TempDir(), "context.json")}
	j.owner.run("mesh operator add %s-%s --role maintainer --on module/%[1]s --out %[3]s", j.module, operator, c.context)
	c.run("git clone -q %s .", repository)
	return c
}

// play takes the steps in a random order. Each kind occurs before any repeats, so that a short journey has them all.
func (j *journey) play(kinds []journeyStep, steps int) {
	var order []int
	for i := range steps {
		if len(order) == 0 {
			order = j.random.Perm(len(kinds))
		}
		step := kinds[order[0]]
		order = order[1:]
		j.t.Logf("step %d: %s", i+1, step.name)
		step.take(j, choose(j, j.owner, j.teammate))
		j.check()
		j.checkAgreement()
	}
}

func choose[T any](j *journey, options ...T) T { return options[j.random.IntN(len(options))] }

func (j *journey) nextNumber() int {
	j.serial++
	return j.serial
}

func (j *journey) request(host, query string) (string, error) {
	return j.tryRun("curl", "--max-time", "60", fmt.Sprintf("https://%s:%d/cgi-bin/app?%s", host, httpsPort, query))
}

// check adds a write, and compares the application with the model. It does not wait or retry.
func (j *journey) check() {
	j.t.Helper()
	j.watched.check()
	if j.model.stopped {
		if running := j.listContainers(j.module); len(running) > 0 {
			j.t.Fatalf("the module has %d containers, want none", len(running))
		}
		return
	}
	write := j.nextNumber()
	j.model.writes = append(j.model.writes, write)
	page, err := j.request(choose(j, j.model.hosts...), strconv.Itoa(write))
	mustSucceed(j.t, err)
	if want := j.model.page(); page != want {
		j.t.Fatalf("the application reports:\n%s\nwant:\n%s", page, want)
	}
	if got, want := j.workerImage(), j.model.deployed.workerImage; got != want {
		j.t.Fatalf("the worker runs image %d, want %d", got, want)
	}
}

func (j *journey) workerImage() int {
	image, err := strconv.Atoi(j.mustRun("mesh", "exec", j.module+"/worker", "--", "cat", "/image"))
	mustSucceed(j.t, err)
	return image
}

func (j *journey) lastRelease() api.Release {
	var history api.ReleaseListOut
	j.runMeshJSON(&history, "history", j.module)
	return history.Releases[slices.IndexFunc(history.Releases, func(r api.Release) bool { return r.Version > 0 })]
}

// expect records that a command has succeeded, and checks its result.
func (j *journey) expect(next inputs) {
	j.t.Helper()
	j.model.deployed = next
	if last := j.lastRelease(); last.Kind != api.ReleaseScale && last.Run.ID == "" && last.State == api.ReleaseSucceeded {
		j.model.releases[last.Version] = next
	}
	j.check()
}

var hintedCommand = regexp.MustCompile(`\bmesh [a-z][^;,()\n]*`)

// followHints runs a command until it succeeds. Mesh must refuse it once for each required remedy, and hint at that remedy.
func (j *journey) followHints(c *checkout, line string, required ...string) {
	j.t.Helper()
	unused := append([]string{retryFlag}, required...) // a version that was rolled back may need --retry
	for {
		out, err := c.try(line + " -y")
		if err == nil {
			break
		}
		j.check()
		hint, remedy := findHint(out, unused)
		switch remedy {
		case "":
			j.t.Fatalf("the command failed with %v; want success, or a hint with one of %v", err, unused)
		case renameCommand, keepCommand:
			c.run("%s", hint)
			j.check()
		default:
			line = hint
		}
		unused = slices.DeleteFunc(unused, func(other string) bool { return other == remedy })
	}
	for _, remedy := range required {
		if slices.Contains(unused, remedy) {
			j.t.Fatalf("the command succeeded, want a refusal until %s", remedy)
		}
	}
}

// findHint returns the first command in the output that contains one of the remedies.
func findHint(output string, remedies []string) (command, remedy string) {
	for _, command := range hintedCommand.FindAllString(output, -1) {
		for _, remedy := range remedies {
			if strings.Contains(command, remedy) {
				return command, remedy
			}
		}
	}
	return "", ""
}
