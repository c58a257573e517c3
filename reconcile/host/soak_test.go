package host_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// Broker failures must not restart workloads, and every push must eventually be applied.
func TestSoakBrokerFailuresRestartNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	broker := testenv.NewPrivateBroker(t)
	relay := testenv.StartRelay(t, "127.0.0.1:0", broker.Host)
	c := n.connectToBroker(broker.BrokerInfo)
	n.config.Broker.URL = strings.Replace(n.config.Broker.URL, broker.Host, relay.Address, 1)
	resources, _ := n.twoModuleVersions("")
	c.push(n.nextDeclaration(resources...))
	stop := n.runHost()
	defer func() { stop() }()
	eventually(t, "generation 1 is applied", func() bool { return c.lastReport().Applied == 1 })
	container, service := n.inspectContainer("m/web"), findProcessID(t, n.root+"/srv/tree/app")

	restart := func() { stop(); stop = n.runHost() }
	faults := []struct {
		name   string
		inject func()
	}{
		{"the connection drops", func() { relay.Cut(); relay.Restore() }},
		{"the host starts while the broker is unreachable", testenv.Scale(
			func() { relay.Cut(); restart(); relay.Restore() }, // faster than restarting the broker
			func() { broker.Kill(); restart(); broker.Start(t) },
		)},
		{"the broker loses its data", func() {
			broker.Kill()
			broker.WipeData(t)
			broker.Start(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
			check(t, admin.PutAccount(ctx, bus.NodeAccount(n.name, "secret"))) // recreate the node's broker account, as the controller would
		}},
	}
	seed := testenv.SoakSeed(t)
	random := rand.New(rand.NewPCG(seed, seed))
	order := random.Perm(len(faults))
	soaking := testenv.Soaking(t, len(faults))
	for round := 0; soaking(round) && !t.Failed(); round++ {
		at := random.IntN(len(faults))
		if round < len(order) {
			at = order[round] // inject every fault at least once
		}
		broker.SyncToDisk(t)
		faults[at].inject()
		generation := int64(round + 2)
		last := resources[len(resources)-1]
		last.Content = new(fmt.Sprint(generation))
		c.push(n.nextDeclaration(append(resources[:len(resources)-1:len(resources)-1], last)...))
		label := fmt.Sprintf("round %d, seed %d: %s", round, seed, faults[at].name)
		// Allow twice the maximum reconnect backoff, plus a margin for a busy machine.
		for deadline := time.Now().Add(2 * time.Minute); c.lastReport().Applied != generation; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: applied generation = %d, want %d", label, c.lastReport().Applied, generation)
			}
		}
		if after := n.inspectContainer("m/web"); after.ID != container.ID || !after.Running() || after.Started != container.Started {
			t.Errorf("%s: the container changed: before %+v, after %+v", label, container, after)
		}
		if after := findProcessID(t, n.root+"/srv/tree/app"); after != service {
			t.Errorf("%s: the service's pid changed from %s to %s", label, service, after)
		}
		if n.readFile(last.Path) != fmt.Sprint(generation) || last.Type != schema.TypeFile {
			t.Errorf("%s: file = %q, want %d", label, n.readFile(last.Path), generation)
		}
	}
}
