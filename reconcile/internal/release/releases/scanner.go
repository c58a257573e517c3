package releases

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
)

// scanTimeout is how long a release waits for a host to accept a scan. It then decides from the host's last report.
// The host hands any newer data to the next container.
const scanTimeout = 30 * time.Second

const scanCheckInterval = 20 * time.Millisecond

// scans are the commands that ask for the data which the release's containers have written outside their mounts.
type scans struct {
	Commands map[string]string `json:"commands,omitempty"` // by node, and "" until sent; the releases of a push share them
	Deadline time.Time         `json:"deadline,omitzero"`  // zero until they are sent
	Done     bool              `json:"done,omitempty"`
	// Reported has the [written.ScanIn.Containers] of the nodes that have reported data.
	Reported map[string]map[string][]string `json:"reported,omitempty"`
}

// commandOutcomes is implemented by the built-in command queue.
type commandOutcomes interface {
	Status(ctx context.Context, q extension.Queryer, id, requester string) (api.Command, error)
	AnyOpen(ctx context.Context, q extension.Queryer, ids []string) (bool, error)
}

// scanner sends the scans of one pass, with one command for each node, and reads each command's outcome once.
type scanner struct {
	ext      *extension.Context
	outcomes commandOutcomes          // nil if a plugin has replaced the command queue
	unsent   map[string][]scanRequest // by node
	known    map[string]*scanOutcome  // by command
	awaited  map[string]string        // the [scans.Commands] of all releases that are waiting
}

type scanRequest struct {
	owner *runner
	in    written.ScanIn
}

func newScanner(ext *extension.Context) *scanner {
	outcomes, _ := ext.Commands.(commandOutcomes)
	return &scanner{ext: ext, outcomes: outcomes, unsent: map[string][]scanRequest{}, known: map[string]*scanOutcome{}, awaited: map[string]string{}}
}

// send enqueues the commands for all collected requests.
func (s *scanner) send(ctx context.Context, tx pgx.Tx) error {
	for _, node := range sortedKeys(s.unsent) {
		if err := s.enqueue(ctx, tx, node, s.unsent[node]); err != nil {
			return err
		}
	}
	clear(s.unsent)
	return nil
}

func (s *scanner) enqueue(ctx context.Context, tx pgx.Tx, node string, requests []scanRequest) error {
	first := requests[0]
	woken := first.owner
	if woken.push != nil {
		woken = woken.push.own
	}
	order := extension.Command{
		Node: node, Kind: command.ScanWritten.Name, Payload: first.in, By: first.owner.By, NotAfter: s.ext.Clock.Now().Add(scanTimeout),
		Key: workKind + ":" + woken.key() + ":" + rand.Text(), // a release's ID is reused after its module's removal
	}
	if len(requests) > 1 {
		var in nodescan.In
		for _, request := range requests {
			in.Modules = append(in.Modules, request.in)
		}
		order.Kind = nodescan.Kind.Name
		order.Payload = in
	}
	id, err := s.ext.Commands.Enqueue(ctx, tx, order)
	if err != nil {
		return err
	}
	for _, request := range requests {
		request.owner.Scans.Commands[node] = id
		request.owner.Scans.Deadline = order.NotAfter
	}
	return nil
}

// pause returns after limit, or as soon as the awaited commands have ended.
func (s *scanner) pause(ctx context.Context, limit time.Duration) {
	ids := slices.Collect(maps.Values(s.awaited))
	backoff.SleepWhile(ctx, limit, scanCheckInterval, func() bool {
		isOpen, err := s.outcomes.AnyOpen(ctx, s.ext.Store, ids)
		return err == nil && isOpen // the next pass reports the error
	})
}

// scanOutcome is the state of a scan's command.
type scanOutcome struct {
	api.Command
	shared nodescan.Out
}

func (s *scanner) read(ctx context.Context, q extension.Queryer, id, requester string) (*scanOutcome, error) {
	if outcome, found := s.known[id]; found {
		return outcome, nil
	}
	status, err := s.outcomes.Status(ctx, q, id, requester)
	if err != nil {
		return nil, err
	}
	outcome := &scanOutcome{Command: status}
	if status.Kind == nodescan.Kind.Name {
		_ = json.Unmarshal(status.Result, &outcome.shared) // resultOf reports a missing result
	}
	s.known[id] = outcome
	return outcome, nil
}

// resultOf must be called only once the release has stopped waiting.
func (o *scanOutcome) resultOf(module string) nodescan.Result {
	if result, found := o.shared[module]; found {
		return result
	}
	var paths []written.Path
	if o.State == command.StateSucceeded && json.Unmarshal(o.Result, &paths) == nil {
		return nodescan.Result{Paths: paths}
	}
	return nodescan.Result{Failure: cmp.Or(o.Message, "it has not responded"), TimedOut: o.State == command.StateTimedOut}
}
