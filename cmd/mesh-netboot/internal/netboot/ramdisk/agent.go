package ramdisk

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Config is what the site put on the kernel's command line.
type Config struct {
	Site string // host:port
	Pin  string // fingerprint of the site's certificate
	Node string // the site's name, to which orders are addressed
	Key  ed25519.PublicKey
	MAC  string

	Root     string        // contains proc, sys and dev
	Interval time.Duration // between polls; the default is two seconds
	Log      *slog.Logger
}

type agent struct {
	Config
	machine    machine
	client     *http.Client
	privateKey []byte

	// These fields belong to the polling loop, and to the order that it has started.
	stop    context.CancelFunc
	ordered context.Context
	running sync.WaitGroup
	seen    map[string]bool // IDs of orders, of all operations
	erased  map[string]bool // operations that have had their one erase order
	written netboot.Disk    // the disk that this operation has written an image to
	seeded  bool

	mu     sync.Mutex
	report netboot.Machine
	busy   bool
}

// Run polls the site and carries out orders. It returns nil when the machine should restart from its disk.
func Run(ctx context.Context, config Config) error {
	a, err := newAgent(config)
	if err != nil {
		return err
	}
	defer a.client.CloseIdleConnections()
	defer a.stopOrder()
	for problem := ""; ; {
		reply, err := a.poll(ctx)
		switch {
		case err != nil:
			if problem != err.Error() {
				a.Log.Warn("cannot poll the site; retrying", "error", err)
			}
			problem = err.Error()
		case reply.Operation != a.report.Operation:
			if a.stopOrder(); a.seeded {
				a.Log.Info("the installation is complete; restarting")
				return nil
			}
			a.startOperation(ctx, reply.Operation)
			continue
		default:
			for _, body := range reply.Orders {
				a.take(body, reply)
			}
		}
		if !backoff.Sleep(ctx, a.Interval) {
			return ctx.Err()
		}
	}
}

func newAgent(config Config) (a *agent, err error) {
	config.Interval = cmp.Or(config.Interval, 2*time.Second)
	a = &agent{Config: config, machine: machine(config.Root), stop: func() {}, seen: map[string]bool{}, erased: map[string]bool{}}
	a.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: netboot.PinnedTLS(config.Pin), DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSHandshakeTimeout: 30 * time.Second, ResponseHeaderTimeout: 30 * time.Second,
	}}
	a.privateKey, a.report.Key, err = pki.NewSealingKey()
	return a, err
}

func (a *agent) stopOrder() {
	a.stop()
	a.running.Wait()
}

// startOperation inspects the machine again, because every operation starts from its present state.
func (a *agent) startOperation(ctx context.Context, id string) {
	a.ordered, a.stop = context.WithCancel(ctx)
	a.report, a.written = netboot.Machine{Operation: id, Key: a.report.Key, Orders: map[string]netboot.Outcome{}}, netboot.Disk{}
	if id == "" {
		a.Log.Info("waiting for the next operation; it is safe to turn this machine off")
		return
	}
	a.Log.Info("inspecting the machine", "operation", id)
	hardware, err := a.machine.inspect()
	if err == nil {
		a.report.Hardware, err = json.Marshal(hardware)
	}
	if err != nil {
		a.report.Problem = err.Error()
	}
}

func (a *agent) url(path string) string { return "https://" + a.Site + "/" + a.MAC + "/" + path }

func (a *agent) poll(ctx context.Context) (reply netboot.Reply, err error) {
	a.mu.Lock()
	body, err := json.Marshal(a.report)
	a.mu.Unlock()
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url("poll"), bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	response, err := a.client.Do(request)
	if err != nil {
		return reply, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(response.Body, 4<<20)); err != nil {
		return reply, err
	}
	if response.StatusCode != http.StatusOK {
		return reply, fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(body)))
	}
	return reply, json.Unmarshal(body, &reply)
}

// take starts an order, unless it has been seen before. The site repeats its orders in each reply.
func (a *agent) take(body []byte, reply netboot.Reply) {
	order, err := command.Verifier{Node: a.Node, Key: a.Key, Epoch: reply.Epoch}.Verify(body)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.seen[order.ID] || a.busy {
		return
	}
	a.seen[order.ID], a.busy = true, true
	a.report.Orders[order.ID] = netboot.Outcome{State: command.StateAccepted}
	a.running.Go(func() {
		if err == nil {
			err = a.perform(order, reply)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		outcome := netboot.Outcome{State: command.StateSucceeded}
		if err != nil {
			outcome = netboot.Outcome{State: command.StateFailed, Message: err.Error()}
		}
		a.Log.Info("finished an order", "kind", order.Kind, "state", outcome.State, "message", outcome.Message)
		a.report.Orders[order.ID], a.busy = outcome, false
	})
}

func (a *agent) perform(order command.Order, reply netboot.Reply) error {
	var payload struct{ Target netboot.Target }
	if err := errors.Join(order.Due(reply.Now), json.Unmarshal(order.Payload, &payload)); err != nil {
		return err
	}
	// The key is new at each boot, so an order cannot run again after a restart has cleared a.seen.
	if payload.Target != (netboot.Target{MAC: a.MAC, Operation: reply.Operation, Boot: pki.KeyFingerprint(a.report.Key)}) {
		return errors.New("the order is for another machine, operation or boot")
	}
	switch order.Kind {
	case command.MachineErase.Name:
		if a.erased[reply.Operation] {
			return errors.New("this operation has already had an erase order")
		}
		a.erased[reply.Operation] = true
		return a.erase(a.ordered, order)
	case command.MachineConfigure.Name:
		return a.configure(order)
	}
	return fmt.Errorf("a ramdisk does not run the command %s", order.Kind)
}

// progress returns a function that adds to the bytes that an order has processed.
func (a *agent) progress(order string, total int64) func(int64) {
	return func(n int64) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.report.Orders[order] = netboot.Outcome{State: command.StateAccepted, Done: a.report.Orders[order].Done + n, Total: total}
	}
}
