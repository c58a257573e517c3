package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// scanAcceptTimeout is how long a run waits for a host to start a scan.
const scanAcceptTimeout = 30 * time.Second

// fileScan asks a module's nodes for the data outside its volumes. Their reports can be a minute old or more, and a backup
// or move must have everything that was written before it started.
type fileScan struct {
	Commands map[string]string `json:"commands,omitempty"` // by node
}

// start skips the nodes that cannot respond. Their last reports then decide.
func (f *fileScan) start(ctx context.Context, c *extension.Context, tx pgx.Tx, s *survey.Survey, r *run) error {
	if ownmodules.Has(r.Module) {
		return nil
	}
	isContainer := func(r schema.Resource) bool { return r.Type == schema.TypeContainer }
	f.Commands = map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(s.Deployed[r.Module])) {
		if s.CheckNodes(node) != nil || !slices.ContainsFunc(s.Deployed[r.Module][node].Resources, isContainer) {
			continue
		}
		id, err := c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: node, Kind: command.ScanWritten.Name, Payload: written.ScanIn{Module: r.Module, All: true}, By: r.By,
			NotAfter: c.Clock.Now().Add(scanAcceptTimeout), Key: fmt.Sprintf("%s:%s:%s.scan", workAdvance, r.slot(), r.ID),
		})
		if err != nil {
			return err
		}
		f.Commands[node] = id
	}
	return nil
}

// insertWithScan stores a backup, and starts its scan.
func (r *run) insertWithScan(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner) error {
	if err := r.insert(ctx, c, tx); err != nil {
		return err
	}
	if err := r.Scan.start(ctx, c, tx, &p.Survey, r); err != nil {
		return err
	}
	return r.save(ctx, tx)
}

// scanResult is the outcome of a [fileScan].
type scanResult struct {
	waiting  bool
	found    map[string][]written.Path // by node
	failures []string
}

func (result scanResult) addTo(s *survey.Survey) {
	for _, node := range slices.Sorted(maps.Keys(result.found)) {
		s.AddWritten(node, result.found[node])
	}
}

// describeUnstorable names the first data that the scan has found and no backup can include, with the remedy. It returns "" if
// there is none.
func (result scanResult) describeUnstorable(s *survey.Survey) string {
	for _, node := range slices.Sorted(maps.Keys(result.found)) {
		paths := s.Unstorable(result.found[node])
		if len(paths) == 0 {
			continue
		}
		found := paths[max(0, slices.IndexFunc(paths, func(p written.Path) bool { return !p.Startup }))]
		first := copies.Original(found.Resource)
		remedy := fmt.Sprintf("keep it with mesh volume add %s %s, and deploy", first, compose.QuoteGrant(found.Path))
		if found.Startup { // copies cannot share a kept file
			module, container, _ := strings.Cut(first, "/")
			remedy = fmt.Sprintf("each copy has its own key, so run mesh scale %s %s=1", module, container)
		}
		return fmt.Sprintf("%s in %s on %s is outside volumes, and cannot be saved; %s, or if it is not needed run mesh volume discard %s %s",
			found.Path, found.Resource, node, remedy, first, compose.QuoteGrant(found.Path))
	}
	return ""
}

func (f *fileScan) read(ctx context.Context, q extension.Queryer) (scanResult, error) {
	out := scanResult{found: map[string][]written.Path{}}
	for _, node := range slices.Sorted(maps.Keys(f.Commands)) {
		c, err := readCommand(ctx, q, f.Commands[node])
		if errors.Is(err, pgx.ErrNoRows) { // the node was removed
			continue
		}
		if err != nil {
			return out, fmt.Errorf("read the scan of node %s: %w", node, err)
		}
		var paths []written.Path
		switch {
		case !c.ended:
			return scanResult{waiting: true}, nil
		case c.state != command.StateSucceeded, json.Unmarshal(c.result, &paths) != nil:
			out.failures = append(out.failures, fmt.Sprintf("%s was not checked for new data outside volumes: %s", node, cmp.Or(c.message, c.state)))
		case len(paths) > 0:
			out.found[node] = paths
		}
	}
	return out, nil
}

// planAfterScan reports whether a backup must still wait for its scan. Afterwards, it plans the backup again with the data found.
func (r runner) planAfterScan(ctx context.Context, tx pgx.Tx) (waiting bool, _ error) {
	if r.CancelledBy != "" || r.Failure != "" {
		r.Scan = fileScan{}
		return false, nil
	}
	result, err := r.Scan.read(ctx, tx)
	if err != nil {
		return false, err
	}
	if result.waiting {
		return true, nil
	}
	r.Scan = fileScan{}
	r.ScanFailed = len(result.failures) > 0
	r.note(result.failures...)
	if len(result.found) == 0 {
		return false, nil
	}
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return false, err
	}
	p, err := newPlanner(ctx, tx, current)
	if err != nil {
		return false, err
	}
	r.FileGap = result.describeUnstorable(&p.Survey)
	if r.FileGap != "" {
		r.note(r.FileGap)
	}
	result.addTo(&p.Survey)
	err = p.planBackup(r.run)
	if refusal, isRefusal := errors.AsType[*api.Error](err); isRefusal {
		r.abandon(describeRefusal(refusal))
		return false, nil
	}
	if err != nil {
		return false, err
	}
	r.addDumpSteps()
	return false, nil
}

// scanBeforeMove starts the scan of a move whose turn has come, or adds its result to the planner. It returns an [api.Error] if the
// move could leave files behind.
func (r runner) scanBeforeMove(ctx context.Context, tx pgx.Tx, p *planner) (waiting bool, _ error) {
	if len(r.Scan.Commands) == 0 {
		err := r.Scan.start(ctx, r.c, tx, &p.Survey, r.run)
		return len(r.Scan.Commands) > 0, err
	}
	result, err := r.Scan.read(ctx, tx)
	if err != nil || result.waiting {
		return true, err
	}
	r.Scan = fileScan{}
	if len(result.failures) > 0 {
		return false, failure(strings.Join(result.failures, "; ") + "; nothing was changed, so repeat the move")
	}
	if gap := result.describeUnstorable(&p.Survey); gap != "" {
		return false, failure("nothing was changed, because " + gap)
	}
	result.addTo(&p.Survey)
	return false, nil
}
