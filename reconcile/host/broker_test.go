package host_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/schema"
)

// fakeController sends declarations to a host and collects its reports through the broker.
type fakeController struct {
	n    *node
	conn *bus.Conn

	mu      sync.Mutex
	reports []schema.Report
	users   map[string]bool
}

// connectToBroker creates the node's broker account and queues, configures the host to use them, and returns
// a fake controller.
func (n *node) connectToBroker(broker testenv.BrokerInfo) *fakeController {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
	check(n.t, admin.PutAccount(ctx, bus.NodeAccount(n.name, "secret")))
	c := &fakeController{n: n, users: map[string]bool{}}
	c.conn = bus.Dial(context.Background(), bus.Config{
		URL: broker.URL, Fingerprints: []string{broker.Fingerprint}, Name: "controller", MaxBackoff: 200 * time.Millisecond,
	})
	n.t.Cleanup(c.conn.Close)
	check(n.t, bus.Declare(ctx, c.conn, bus.MeshTopology()))
	check(n.t, bus.Declare(ctx, c.conn, bus.NodeTopology(n.name)))
	// Use a dedicated queue, because the standard one receives the reports of all tests that share the
	// broker.
	reports := bus.Queue{Name: "reports." + n.name, Bindings: []bus.Binding{{Exchange: bus.Answers, Key: bus.KeyReport(n.name)}}}
	check(n.t, bus.Declare(ctx, c.conn, bus.Topology{Queues: []bus.Queue{reports}}))
	n.config.Broker = &schema.Credential{
		URL: fmt.Sprintf("amqps://%s:secret@%s/", bus.NodeName(n.name), broker.Host), Fingerprint: broker.Fingerprint,
	}
	n.config.ReportSeconds = 1
	n.closeHost()
	reading, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = c.conn.Consume(reading, reports.Name, 10, c.recordReport)
	}()
	n.t.Cleanup(func() { stop(); <-done })
	return c
}

func (c *fakeController) recordReport(_ context.Context, d bus.Delivery) error {
	report, err := schema.ParseReport("report", d.Body)
	if err != nil {
		c.n.t.Errorf("parse report: %v", err)
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reports = append(c.reports, *report)
	c.users[d.UserID] = true
	return nil
}

func (c *fakeController) lastReport() schema.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.reports) == 0 {
		return schema.Report{}
	}
	return c.reports[len(c.reports)-1]
}

func (c *fakeController) push(d schema.Declaration) {
	c.n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	queue := bus.DeclareQueue(c.n.name)
	check(c.n.t, c.conn.Publish(ctx, bus.Message{Exchange: bus.Orders, Key: queue, Type: "declaration", Body: encodeJSON(c.n.t, d)}))
}

// runHost runs the host until the returned function is called.
func (n *node) runHost() (stop func()) {
	n.t.Helper()
	h, err := host.Open(n.config, n.layout, testLog(n.t))
	check(n.t, err)
	h.UseWaits(&n.waits)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := h.Run(ctx); err != nil {
			n.t.Errorf("run: %v", err)
		}
	}()
	return sync.OnceFunc(func() {
		cancel()
		<-done
		h.Close()
	})
}

func TestHostAppliesOnlyNewestDeclarationAfterDowntime(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	c := n.connectToBroker(testenv.Broker(t))
	file := func(content string) schema.Resource {
		return schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new(content)}
	}
	c.push(n.nextDeclaration(file("one")))
	stop := n.runHost()
	eventually(t, "generation 1 is applied", func() bool { return c.lastReport().Applied == 1 })
	stop()
	for _, content := range []string{"two", "three", "four"} {
		c.push(n.nextDeclaration(file(content)))
	}
	stop = n.runHost()
	eventually(t, "generation 4 is applied", func() bool { return c.lastReport().Applied == 4 })
	stop()
	if got := n.readFile("/etc/mesh/m/f"); got != "four" {
		t.Errorf("file = %q, want four", got)
	}
	previous, err := os.ReadFile(filepath.Join(n.layout.State, "declaration.previous.json"))
	if err != nil || !strings.Contains(string(previous), `"generation": 1,`) {
		t.Errorf("previous declaration is not generation 1, so an intermediate one was accepted (read error: %v)", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range c.reports {
		if i > 0 && r.Sequence <= c.reports[i-1].Sequence {
			t.Errorf("report %d has sequence %d after %d", i, r.Sequence, c.reports[i-1].Sequence)
		}
	}
	if len(c.users) != 1 || !c.users[bus.NodeName(n.name)] {
		t.Errorf("report senders = %v, want only this node", c.users)
	}
	last := c.reports[len(c.reports)-1]
	parts := []string{
		schema.InventoryCapacity, datagate.InventoryKey, schema.InventoryDevices, schema.InventoryFailures, schema.InventoryFaults,
		schema.InventoryImages, schema.InventoryMachine, netboot.InventoryMACs, schema.InventoryModules, schema.InventoryNetworks,
		schema.InventoryProtocol, schema.InventoryReleases, schema.InventoryUsage, schema.InventoryVolumes,
	}
	if got := slices.Sorted(maps.Keys(last.Inventory)); !slices.Equal(got, parts) {
		t.Errorf("inventory sections = %v, want %v", got, parts)
	}
	if last.Outcome != host.OutcomeApplied || len(last.Resources) != 1 || !slices.Contains(last.Capabilities, schema.CapabilityContainers) {
		t.Errorf("report = %+v, want applied, with one resource and the containers capability", last)
	}
}

func TestLongWorkloadsSurviveBrokerOutage(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	broker := testenv.Broker(t)
	relay := testenv.StartRelay(t, "127.0.0.1:0", broker.Host)
	c := n.connectToBroker(broker)
	n.config.Broker.URL = strings.Replace(n.config.Broker.URL, broker.Host, relay.Address, 1)
	one, two := n.twoModuleVersions("")
	c.push(n.nextDeclaration(one...))
	stop := n.runHost()
	defer stop()
	eventually(t, "generation 1 is applied", func() bool { return c.lastReport().Applied == 1 })
	container := n.inspectContainer("m/web")
	relay.Cut()
	var pid int
	_, err := fmt.Sscan(findProcessID(t, n.root+"/srv/tree/app"), &pid)
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "the killed service restarts during the outage", func() bool {
		return !errors.Is(syscall.Kill(pid, 0), nil) && httpGet(t, n.service) == "1"
	})
	if after := n.inspectContainer("m/web"); after.ID != container.ID || !after.Running() {
		t.Errorf("container = %+v, want the original one running", after)
	}
	relay.Restore()
	c.push(n.nextDeclaration(two...))
	eventually(t, "generation 2 is applied", func() bool { return c.lastReport().Applied == 2 })
	if got := httpGet(t, n.web); got != "2" {
		t.Errorf("container response = %q, want 2", got)
	}
}
