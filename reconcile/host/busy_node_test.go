package host_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// busyNode sends a declaration for each change of a module, as a controller does.
type busyNode struct {
	*node
	fake *fakeEngine

	mu      sync.Mutex
	modules map[string][]schema.Resource // a stopped module has no resources
}

// declare changes or, if resources is nil, removes one module. It returns the generation.
func (b *busyNode) declare(module string, resources []schema.Resource) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.modules[module] = resources
	maps.DeleteFunc(b.modules, func(_ string, resources []schema.Resource) bool { return resources == nil })
	var all []schema.Resource
	for _, name := range slices.Sorted(maps.Keys(b.modules)) {
		all = append(all, b.modules[name]...)
	}
	d := b.nextDeclaration(all...)
	for name := range b.modules {
		d.Modules[name] = manifestDigest(0)
	}
	d.SetRetries(nil)
	b.signDeclaration(&d)
	assertEqual(b.t, "Accept", b.host.Accept("next", encodeJSON(b.t, d)), nil)
	return d.Generation
}

func (b *busyNode) version(module string, command ...string) []schema.Resource {
	return []schema.Resource{b.appContainer(module+"/web", command...)}
}

// busyClient changes one module, and checks each result against the engine.
type busyClient struct {
	*busyNode
	module  string
	running []schema.Resource // the last working version
	command string            // of that version
}

// change declares the resources and waits for the outcome. The bound is on the work: however many declarations arrive meanwhile, the
// host creates at most one container.
func (c *busyClient) change(name string, resources []schema.Resource, wantOutcome, wantCommands string) bool {
	creates := "create " + c.module
	before := c.fake.countCalls(creates)
	generation := c.declare(c.module, resources)
	var outcome, cause string
	ended := testenv.Poll(testenv.Timeout, func() bool {
		outcome, cause = c.host.Report(context.Background()).ModuleOutcome(c.module, generation)
		return outcome != ""
	})
	commands, created := c.fake.commandsOf(c.module), c.fake.countCalls(creates)-before
	if !ended || outcome != wantOutcome || commands != wantCommands || created > 1 {
		c.t.Errorf("%s of %s: outcome = %q (%s), containers = %q, created %d; want %q, %q, at most 1",
			name, c.module, outcome, cause, commands, created, wantOutcome, wantCommands)
		return false
	}
	return true
}

func (c *busyClient) deploy() bool {
	c.command += "+"
	c.running = c.version(c.module, c.command)
	return c.change("deploy", c.running, host.OutcomeApplied, c.command)
}

func (c *busyClient) rollBack() bool {
	return c.change("rollback", c.version(c.module, commandCrash, c.command), host.OutcomeRolledBack, c.command)
}

func (c *busyClient) restore() bool {
	if !c.change("stop", []schema.Resource{}, host.OutcomeApplied, "") {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	unlock, err := c.host.DataMachine().LockUnused(ctx, c.module)
	if err != nil {
		c.t.Errorf("restore of %s: %v", c.module, err)
		return false
	}
	unlock()
	return c.change("start", c.running, host.OutcomeApplied, c.command)
}

func (c *busyClient) remove() bool {
	return c.change("removal", nil, host.OutcomeApplied, "") && c.deploy()
}

// Eight clients wait for their own changes. Of the other modules, three never finish, and the rest get new versions without a pause.
func TestLongEveryChangeEndsOnABusyNode(t *testing.T) {
	t.Parallel()
	const modules, clients = 50, 8
	n, fake := newNodeOnFakeEngine(t, 100*time.Millisecond)
	b := &busyNode{node: n, fake: fake, modules: map[string][]schema.Resource{}}
	random := testenv.Rand(t)
	var names []string
	for i := range modules - 3 {
		names = append(names, fmt.Sprintf("m%02d", i))
		b.modules[names[i]] = b.version(names[i], "v")
	}
	random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	b.declare("stubborn", b.version("stubborn", commandStubborn))
	outcome, _ := n.converge()
	assertEqual(t, "first outcome", outcome, host.OutcomeApplied)

	hanging, stalled := b.version("hanging", "v"), b.version("stalled", "v")
	hanging[0].Health = hangingCheck(t, 0)
	stalled[0].Image = stalledImage
	b.declare("hanging", hanging)
	b.declare("stalled", stalled)
	b.declare("stubborn", b.version("stubborn", "v"))
	n.convergeInBackground()

	flooding, stopFlood := context.WithCancel(t.Context())
	var flood, working sync.WaitGroup
	order := rand.New(rand.NewPCG(random.Uint64(), 0))
	flood.Go(func() {
		for version := 0; flooding.Err() == nil; version++ {
			module := names[clients+order.IntN(len(names)-clients)]
			b.declare(module, b.version(module, fmt.Sprint("v", version)))
			time.Sleep(fake.latency / 5) // five declarations arrive during each engine call
		}
	})
	for _, module := range names[:clients] {
		c := &busyClient{busyNode: b, module: module, running: b.version(module, "v"), command: "v"}
		changes := []func() bool{c.deploy, c.rollBack, c.restore, c.remove}
		random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
		working.Go(func() {
			for _, change := range changes {
				if !change() {
					return
				}
			}
		})
	}
	working.Wait()
	stopFlood()
	flood.Wait()
	t.Logf("%d declarations", n.gen)
	if t.Failed() {
		return
	}
	for _, module := range names[clients:] {
		n.awaitModuleOutcome(module, host.OutcomeApplied)
		assertEqual(t, "containers of "+module, fake.commandsOf(module), b.modules[module][0].Command[0])
	}
}
