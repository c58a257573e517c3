package fleet_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// hosts are simulated hosts on one broker. They outlive the controllers, because connecting them takes longer
// than measuring.
type hosts struct {
	b       *testing.B
	broker  testenv.BrokerInfo
	admin   bus.Admin
	conn    *bus.Conn // the administrator's
	all     []*host
	running sync.WaitGroup
}

func newHosts(b *testing.B) *hosts {
	// The broker needs two sockets for each host. It inherits Go's raised file limit only if that is set explicitly.
	var files syscall.Rlimit
	must(b, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	must(b, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files))
	broker := testenv.NewPrivateBroker(b).BrokerInfo
	h := &hosts{b: b, broker: broker, admin: bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}}
	h.conn = h.dial(broker.User, broker.Password)
	b.Cleanup(func() {
		for _, host := range h.all {
			h.running.Go(host.conn.Close)
		}
		h.running.Wait()
		h.conn.Close()
	})
	must(b, bus.Declare(b.Context(), h.conn, bus.MeshTopology()))
	return h
}

func (h *hosts) dial(user, password string) *bus.Conn {
	return bus.Dial(h.b.Context(), bus.Config{
		URL: "amqps://" + user + ":" + password + "@" + h.broker.Host + "/", Fingerprints: []string{h.broker.Fingerprint},
		Name: user, Log: slog.New(slog.DiscardHandler),
	})
}

// grow connects more hosts, until there are size.
func (h *hosts) grow(size int) {
	first := len(h.all)
	for i := first; i < size; i++ {
		h.all = append(h.all, &host{name: fmt.Sprintf("n%d", i)})
	}
	h.each(h.all[first:], func(ctx context.Context, host *host) error {
		account := bus.NodeAccount(host.name, rand.Text())
		err := h.admin.PutAccount(ctx, account)
		host.conn = h.dial(account.Name, account.Password)
		if err != nil {
			return err
		}
		if err := bus.Declare(ctx, h.conn, bus.NodeTopology(host.name)); err != nil {
			return err
		}
		h.running.Go(func() { _ = host.conn.Consume(ctx, bus.DeclareQueue(host.name), 1, host.apply) })
		h.running.Go(func() { _ = host.conn.Consume(ctx, bus.CommandQueue(host.name), 16, host.answerScan) })
		return nil
	})
}

func (h *hosts) each(selected []*host, do func(context.Context, *host) error) {
	var group errgroup.Group
	group.SetLimit(8)
	for _, host := range selected {
		group.Go(func() error { return do(h.b.Context(), host) })
	}
	must(h.b, group.Wait())
}

// host reports each declaration as applied at once. It neither validates nor verifies it: a real host does that on
// its own processor.
type host struct {
	name string
	conn *bus.Conn

	mu       sync.Mutex
	sequence int64
}

func (h *host) apply(ctx context.Context, d bus.Delivery) error {
	var declaration struct {
		Generation int64  `json:"generation"`
		Hash       string `json:"hash"`
		Resources  []struct {
			ID   string `json:"id"`
			Type string `json:"type"`
		} `json:"resources"`
	}
	if err := jsonv2.Unmarshal(d.Body, &declaration); err != nil {
		return err
	}
	report := schema.Report{Seen: declaration.Generation, Applied: declaration.Generation, AppliedHash: declaration.Hash, Outcome: "applied"}
	modules := map[string]schema.ModuleStatus{}
	for _, resource := range declaration.Resources {
		modules[schema.ModuleOf(resource.ID)] = schema.ModuleStatus{Outcome: "applied", Ready: true}
		report.Resources = append(report.Resources, schema.ResourceStatus{
			ID: resource.ID, Type: resource.Type, Phase: "running", Digest: schema.Digest([]byte(declaration.Hash + resource.ID)), Since: time.Now().UTC(),
		})
	}
	statuses, err := jsonv2.Marshal(modules)
	if err != nil {
		return err
	}
	report.Inventory = map[string]json.RawMessage{schema.InventoryModules: statuses}
	return h.send(ctx, report)
}

func (h *host) send(ctx context.Context, report schema.Report) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sequence++
	report.Schema, report.Node, report.Epoch, report.Sequence = 1, h.name, 1, h.sequence
	// Only the baseline reads the strings. Without the last two, it would skip the scans for written files.
	report.Capabilities = []string{schema.CapabilityContainers, "applications", "releases", "written-files", "node-scans"}
	report.Agent = schema.Agent{Version: "test", Schema: 1, Clock: time.Now().UTC(), Platform: "linux/amd64"}
	body, err := schema.Encode(report.WithProtocol(schema.Protocol))
	if err != nil {
		return err
	}
	return h.conn.Publish(ctx, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(h.name), Type: "report", Body: body})
}
