package e2e

import (
	"fmt"
	"maps"
	random "math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// counterModule takes a name, a shell command, a version and a health check.
const counterModule = `{
  "name": %q,
  "artifacts": {"box": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{
    "id": "app", "type": "container", "artifact": "box", "command": ["sh", "-c", %q], "stop-signal": "SIGKILL",
    "env": {"VERSION": "%d"}, "mounts": [{"volume": "data", "target": "/data"}], "health": %s
  }]
}`

const (
	counterCommand = "touch /data/rows; exec sleep 864000"
	passingCheck   = `{"exec": ["test", "-e", "/data/rows"], "interval": 60, "timeout": 30, "window": 300}`
	hangingCheck   = `{"exec": ["sleep", "3000"], "timeout": 300, "window": 3600}`
)

// counter is a module, and what its client has been told about it.
type counter struct {
	undoneApp
	version   int
	rows      string
	point     string // the ID of a restore point
	savedRows string
}

// Clients deploy, restore and remove their own modules at once, beside one whose health check never ends.
func TestSoakBusyNode(t *testing.T) {
	l := sharedMesh(t)
	clients, modulesEach := testenv.Scale(3, 8), testenv.Scale(1, 5)
	hanging := newUndoneApp(l, "busy-hanging")
	hanging.write("module.json", counterModule, hanging.name, counterCommand, 1, hangingCheck)
	var launching sync.WaitGroup
	launching.Go(func() { _, _ = l.tryRun("mesh", "launch", hanging.dir, "-y") }) // it is cancelled in the end
	defer launching.Wait()
	defer hanging.remove()
	defer hanging.run("mesh deploy $APP --cancel -y")

	counters := make([][]*counter, clients)
	forEachClient(t, "launch", clients, func(t *testing.T, client int) {
		for i := range modulesEach {
			c := &counter{undoneApp: undoneApp{testMesh{t}, fmt.Sprintf("busy-%d-%d", client, i), ""}}
			c.dir = filepath.Join(filepath.Dir(hanging.dir), c.name)
			mustSucceed(t, os.Mkdir(c.dir, 0o755))
			counters[client] = append(counters[client], c)
			c.write("module.json", counterModule, c.name, counterCommand, c.version, passingCheck)
			c.run("mesh launch -y")
		}
	})
	defer forEachClient(t, "remove", clients, func(t *testing.T, client int) {
		for _, c := range counters[client] {
			c.t = t
			c.remove()
		}
	})
	if t.Failed() {
		return
	}

	stopWatching := watchWaits(l, hanging.name)
	defer stopWatching()
	continues, seed := testenv.Soaking(t, len(counterChanges)), testenv.SoakSeed(t)
	forEachClient(t, "change", clients, func(t *testing.T, client int) {
		choices := random.New(random.NewPCG(seed, uint64(client)))
		for round := 0; continues(round) && !t.Failed(); round++ {
			c, change := counters[client][choices.IntN(modulesEach)], counterChanges[(client+round)%len(counterChanges)]
			c.t = t
			started := time.Now()
			change.apply(c)
			c.check()
			t.Logf("%s of %s took %s", change.name, c.name, time.Since(started).Round(time.Second))
		}
	})
}

// forEachClient runs a subtest for each client at once, however many tests go test allows in parallel.
func forEachClient(t *testing.T, phase string, clients int, run func(t *testing.T, client int)) {
	var running sync.WaitGroup
	for client := range clients {
		running.Go(func() { t.Run(fmt.Sprint(phase, "-", client), func(t *testing.T) { run(t, client) }) })
	}
	running.Wait()
}

var counterChanges = []struct {
	name  string
	apply func(*counter)
}{
	{"a deploy", (*counter).deploy},
	{"a removal and its undo", (*counter).removeAndUndo},
	{"a crashing deploy", (*counter).deployCrash},
	{"a restore", (*counter).restore},
}

func (c *counter) deploy() {
	c.version++
	c.write("module.json", counterModule, c.name, counterCommand, c.version, passingCheck)
	c.run("mesh deploy $APP --replace -y")
}

func (c *counter) deployCrash() {
	c.write("module.json", counterModule, c.name, "exit 3", c.version, `{"exec": ["false"], "window": 300}`)
	if out := c.run("! mesh deploy $APP --replace --retry -y"); !strings.Contains(out, "code 3") {
		c.t.Errorf("the deploy of a crashing version printed %q, want its exit code", out)
	}
}

func (c *counter) removeAndUndo() {
	undo := c.mistake("mesh rm $APP --delete-data --confirm $APP")
	if left := c.listContainers(c.name); len(left) > 0 {
		c.t.Errorf("%s has %d containers after its removal, want none", c.name, len(left))
	}
	c.run(undo + " -y")
	c.point = strings.Fields(undo)[4]
	c.savedRows = c.rows
}

func (c *counter) restore() {
	if c.point == "" {
		c.removeAndUndo()
		c.check()
	}
	c.run("mesh backup restore $APP " + c.point + " -y")
	c.rows = c.savedRows
}

// check adds a row, and compares the container with what the commands have reported.
func (c *counter) check() {
	row := strconv.FormatInt(time.Now().UnixNano(), 36)
	c.rows += " " + row
	c.wantInside("echo "+row+" >>/data/rows; echo $VERSION $(cat /data/rows)", strconv.Itoa(c.version)+c.rows)
}

var describedWait = regexp.MustCompile(`wait(s|ing) for [^,;(\n]+`)

// watchWaits polls mesh status until stop is called. It must always explain the hanging module, and the test logs what else waited.
func watchWaits(l testMesh, hanging string) (stop func()) {
	want := "waits for " + hanging + "/app to become healthy"
	l.waitFor("mesh status explains "+hanging, func() bool {
		status, _ := l.tryRun("mesh", "status", hanging)
		return strings.Contains(status, want)
	})
	stopped := make(chan struct{}, 1)
	var watching sync.WaitGroup
	watching.Go(func() {
		seen := map[string]int{}
		for len(stopped) == 0 && backoff.Sleep(l.t.Context(), 3*time.Second) {
			status, _ := l.tryRun("mesh", "status") // its exit code reports the crashing versions
			if !strings.Contains(status, want) {
				l.t.Errorf("mesh status lacks %q:\n%s", want, status)
			}
			for _, wait := range describedWait.FindAllString(status, -1) {
				seen[regexp.MustCompile(`busy-\d+-\d+`).ReplaceAllString(wait, "MODULE")]++
			}
		}
		for _, wait := range slices.Sorted(maps.Keys(seen)) {
			l.t.Logf("%d times: %s", seen[wait], wait)
		}
	})
	return func() {
		stopped <- struct{}{}
		watching.Wait()
	}
}
