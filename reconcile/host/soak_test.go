package host_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/schema"
)

// Whatever happens between a host and its broker, what runs is left alone, and what was pushed
// arrives in the end.
func TestSoakLossesRestartNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	broker := testenv.NewPrivateBroker(t)
	way := testenv.StartRelay(t, "127.0.0.1:0", broker.Host)
	c := n.join(broker.BrokerInfo)
	n.config.Broker.URL = strings.Replace(n.config.Broker.URL, broker.Host, way.Address, 1)
	resources, _ := n.twoVersions("")
	c.push(n.declaration(resources...))
	stop := n.run()
	defer func() { stop() }()
	eventually(t, "it is applied", func() bool { return c.last().Applied == 1 })
	container, service := n.container("m/web"), processID(t, n.root+"/srv/tree/app")

	restart := func() { stop(); stop = n.run() }
	losses := []struct {
		name string
		lose func()
	}{
		{"the way to the broker breaks", func() { way.Cut(); way.Mend() }},
		{"the host is started while the broker is away", testenv.Scale(
			func() { way.Cut(); restart(); way.Mend() }, // saves a start of the broker
			func() { broker.Kill(); restart(); broker.Start(t) },
		)},
		{"the broker loses everything", func() {
			broker.Kill()
			broker.Lose(t)
			broker.Start(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
			check(t, admin.PutAccount(ctx, bus.NodeAccount(n.name, "secret"))) // as the controller does
		}},
	}
	seed := testenv.SoakSeed(t)
	chance := rand.New(rand.NewPCG(seed, seed))
	order := chance.Perm(len(losses))
	soaking := testenv.Soaking(t, len(losses))
	for round := 0; soaking(round) && !t.Failed(); round++ {
		at := chance.IntN(len(losses))
		if round < len(order) {
			at = order[round] // each once, whatever chance says
		}
		broker.Settle(t)
		losses[at].lose()
		generation := int64(round + 2)
		last := resources[len(resources)-1]
		last.Content = text(fmt.Sprint(generation))
		c.push(n.declaration(append(resources[:len(resources)-1:len(resources)-1], last)...))
		what := fmt.Sprintf("round %d, seed %d: %s", round, seed, losses[at].name)
		// Twice the longest pause between two attempts to connect, and a busy machine.
		for deadline := time.Now().Add(2 * time.Minute); c.last().Applied != generation; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: it has applied %d", what, c.last().Applied)
			}
		}
		if after := n.container("m/web"); after.ID != container.ID || !after.Running() || after.Started != container.Started {
			t.Errorf("%s: the container was %+v, and is %+v", what, container, after)
		}
		if after := processID(t, n.root+"/srv/tree/app"); after != service {
			t.Errorf("%s: the service was process %s, and is %s", what, service, after)
		}
		if n.read(last.Path) != fmt.Sprint(generation) || last.Type != schema.TypeFile {
			t.Errorf("%s: the file holds %q", what, n.read(last.Path))
		}
	}
}
