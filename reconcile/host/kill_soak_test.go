package host_test

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// startHostProcess runs the mesh-host binary on the node's directory until kill is called.
func (n *node) startHostProcess(log *os.File) (kill func()) {
	n.t.Helper()
	run := exec.Command(testenv.Program(n.t, "../../cmd/mesh-host"), "run", "--root", n.root)
	run.Stdout, run.Stderr = log, log
	check(n.t, run.Start())
	return func() {
		_ = run.Process.Kill()
		_ = run.Wait()
	}
}

// sendCommand signs and publishes a command, as the controller does.
func (c *fakeController) sendCommand(id string, kind command.Kind, payload any) {
	c.n.t.Helper()
	order := command.Order{
		Schema: schema.Version, ID: id, Node: c.n.name, Epoch: 1, Kind: kind.Name, By: "soak",
		Expires: time.Now().Add(time.Minute).UTC(), Payload: encodeJSON(c.n.t, payload),
	}
	check(c.n.t, order.Sign(c.n.key))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	check(c.n.t, c.conn.Publish(ctx, bus.Message{
		Exchange: bus.Orders, Key: bus.CommandQueue(c.n.name), CorrelationID: id, Type: "command", Body: encodeJSON(c.n.t, order),
	}))
}

// soakWorkload generates the soak test's declarations. There are three versions, each with a working and a
// broken variant.
type soakWorkload struct {
	n       *node
	sources [3][2]string // archive source and digest, by version
}

func (c soakWorkload) resourcesForVersion(v int, works bool) []schema.Resource {
	words := []string{"run", fmt.Sprint("version-", v)}
	if !works {
		words = []string{"exit", "3"}
	}
	all := []schema.Resource{
		{ID: "m/f", Type: schema.TypeFile, Path: fmt.Sprintf("/etc/mesh/m/f%d", v%2), Content: new(fmt.Sprint(v))},
		{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: c.sources[v][0], Digest: c.sources[v][1]},
		{ID: "m/c", Type: schema.TypeContainer, Image: c.n.image, Command: words, Networks: []string{fmt.Sprint("net", v)}, StopTimeout: 1},
		{ID: "m/s", Type: schema.TypeService, Exec: "/srv/tree/app", Args: words, After: []string{"m/tree"}, StopTimeout: 1},
	}
	if v == 2 {
		all = append(all, schema.Resource{ID: "n/c", Type: schema.TypeContainer, Image: c.n.image, Command: words, StopTimeout: 1},
			schema.Resource{ID: "n/s", Type: schema.TypeService, Exec: "/srv/tree/app", Args: words, After: []string{"m/tree"}, StopTimeout: 1})
	}
	return all
}

// diffFromVersion describes how the machine differs from version v, including leftovers. It returns "" if
// they match.
func (c soakWorkload) diffFromVersion(v int) string {
	ctx, want := context.Background(), fmt.Sprint("version-", v)
	running, modules := []string{}, []string{"m"}
	if v == 2 {
		modules = append(modules, "n")
	}
	containers, err := c.n.engine.List(ctx, map[string]string{engine.LabelNode: c.n.name})
	check(c.n.t, err)
	for _, container := range containers {
		running = append(running, fmt.Sprint(container.Name, " ", container.Running(), " ", container.Policy))
	}
	services := []string{}
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		line, _ := os.ReadFile(name)
		if strings.Contains(string(line), c.n.root+"/srv") {
			services = append(services, strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
	wantRunning, wantServices := []string{}, []string{}
	for _, module := range modules {
		wantRunning = append(wantRunning, "mesh."+c.n.name+"."+module+".c true always")
		wantServices = append(wantServices, c.n.root+"/srv/tree/app run "+want+" ")
	}
	if !slices.Equal(running, wantRunning) || !slices.Equal(services, wantServices) {
		return fmt.Sprintf("containers and services =\n%v\n%q, want\n%v\n%q", running, services, wantRunning, wantServices)
	}
	cli, err := client.New(client.WithHost(c.n.config.Engine))
	check(c.n.t, err)
	defer cli.Close()
	networks, err := engineread.List(ctx, cli.NetworkList, client.NetworkListOptions{Filters: client.Filters{}.Add("label", engine.LabelNode+"="+c.n.name)})
	check(c.n.t, err)
	if len(networks.Items) != 1 || !strings.HasSuffix(networks.Items[0].Name, fmt.Sprint(".net", v)) {
		return fmt.Sprintf("networks = %+v, want only net%d", networks.Items, v)
	}
	files := []string{}
	_ = filepath.WalkDir(c.n.root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // removed during the walk
		}
		name = strings.TrimPrefix(name, c.n.root)
		module, isRecord := strings.CutPrefix(name, "/state/services/")
		switch {
		case strings.Contains(name, "mesh-new"), strings.Contains(name, "unfinished"), strings.HasPrefix(name, "/state/staging/"),
			strings.HasPrefix(name, "/etc/mesh/m/f"), isRecord && !slices.Contains(modules, module[:1]):
			files = append(files, name)
		}
		return nil
	})
	if !slices.Equal(files, []string{fmt.Sprintf("/etc/mesh/m/f%d", v%2)}) {
		return fmt.Sprintf("files = %v, want only the declared one", files)
	}
	return ""
}

// The test kills the host at random moments while declarations change, commands arrive and workloads crash.
// In the end, the node must match the last declaration and have no leftover resources.
func TestSoakHostConvergesAfterRandomKills(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	c := n.connectToBroker(testenv.Broker(t))
	n.config.PruneSeconds = 1
	check(t, host.SaveConfig(n.layout.ConfigFile(), n.config))
	declared := soakWorkload{n: n}
	for v := range declared.sources {
		declared.sources[v][0], declared.sources[v][1] = n.pushArchive(map[string]string{"app*": appBinary(t), "version": fmt.Sprint(v)})
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "host.log"))
	check(t, err)
	defer log.Close()
	seed := testenv.SoakSeed(t)
	random := rand.New(rand.NewPCG(seed, seed))
	orders := 0
	order := func(kind command.Kind, payload any) {
		orders++
		c.sendCommand(fmt.Sprint("soak-", orders), kind, payload)
	}
	events := []func(){
		func() { c.push(n.nextDeclaration(declared.resourcesForVersion(random.IntN(3), true)...)) },
		func() { c.push(n.nextDeclaration(declared.resourcesForVersion(random.IntN(3), true)...)) },
		func() { c.push(n.nextDeclaration(declared.resourcesForVersion(random.IntN(3), false)...)) },
		func() { order(command.Restart, command.RestartIn{Resources: []string{"m/c", "m/s"}}) },
		func() { order(command.Prune, struct{}{}) },
		func() { _ = n.engine.Stop(t.Context(), engine.Name(n.name, "m/c")) },
		func() { _ = n.engine.Remove(t.Context(), engine.Name(n.name, "m/c")) },
		func() { killPrograms(n.root + "/srv/tree/app") },
	}
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round) && !t.Failed(); round++ {
		for range testenv.Scale(3, 5) {
			kill := n.startHostProcess(log)
			for range 1 + random.IntN(3) {
				time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond) // inject the event at a random point of a pass
				events[random.IntN(len(events))]()
			}
			time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond) // kill the host at a random point
			kill()
		}
		kill, v := n.startHostProcess(log), random.IntN(3)
		c.push(n.nextDeclaration(declared.resourcesForVersion(v, true)...))
		diff := "the declaration was not applied"
		for deadline := time.Now().Add(2 * time.Minute); diff != "" && time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
			if last := c.lastReport(); last.Applied == n.gen && last.Outcome == host.OutcomeApplied {
				if diff = declared.diffFromVersion(v); diff != "" {
					time.Sleep(time.Second) // limit the rate of prune commands
					order(command.Prune, struct{}{})
				}
			}
		}
		if diff != "" {
			text, _ := os.ReadFile(log.Name())
			t.Errorf("round %d, seed %d, version %d: %s\nlast report: %+v\n%s", round, seed, v, diff, c.lastReport(), text[max(0, len(text)-20_000):])
		}
		kill()
	}
}

// killPrograms kills the processes whose argv[0] is name.
func killPrograms(name string) {
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range names {
		var pid int
		line, _ := os.ReadFile(file)
		if _, err := fmt.Sscanf(file, "/proc/%d/", &pid); err == nil && strings.HasPrefix(string(line), name+"\x00") {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
