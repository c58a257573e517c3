package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/schema"
)

// errUnsaved means that a valid declaration could not be written to disk. The host retains it in memory and retries.
var errUnsaved = errors.New("save declaration to disk")

// unsavedDeclaration is the newest declaration, while the host cannot write it to disk.
type unsavedDeclaration struct {
	data   []byte
	epoch  int64
	status schema.UnsavedDeclaration
}

// retainUnsaved makes the host report that it cannot save d, and returns the error for that. It does not write to disk.
func (n *nodeState) retainUnsaved(d schema.Declaration, data []byte, saveErr error) error {
	err := fmt.Errorf("%w: %w", errUnsaved, saveErr)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.unsaved != nil && !n.unsaved.precedes(d) { // a retry, or a repeated delivery
		return err
	}
	n.unsaved = &unsavedDeclaration{data: data, epoch: d.Epoch, status: schema.UnsavedDeclaration{
		Generation: d.Generation, Modules: changedModules(n.declaration, d), Cause: err.Error(), Fault: faultOf(err),
	}}
	n.log.Error("failed to save a declaration; retrying", "generation", d.Generation, "error", saveErr)
	trySignal(n.reportDue)
	return err
}

func (u *unsavedDeclaration) precedes(d schema.Declaration) bool {
	return u.epoch < d.Epoch || (u.epoch == d.Epoch && u.status.Generation < d.Generation)
}

// supersedes reports whether the unsaved declaration is newer than d.
func (u *unsavedDeclaration) supersedes(d schema.Declaration) bool {
	return u != nil && (u.epoch > d.Epoch || (u.epoch == d.Epoch && u.status.Generation > d.Generation))
}

// changedModules returns the sorted names of the modules that differ between two declarations. before may be nil.
func changedModules(before *schema.Declaration, after schema.Declaration) []string {
	if before == nil {
		before = &schema.Declaration{}
	}
	modules := map[string]bool{}
	for _, d := range []schema.Declaration{*before, after} {
		for module := range d.Modules {
			modules[module] = true
		}
		for _, r := range d.Resources {
			modules[schema.ModuleOf(r.ID)] = true
		}
	}
	maps.DeleteFunc(modules, func(module string, _ bool) bool { return attemptID(*before, module) == attemptID(after, module) })
	return slices.Sorted(maps.Keys(modules))
}

// retryUnsaved accepts the unsaved declaration as soon as the disk allows it, until ctx is done. If the host stops first,
// the controller sends the declaration again, because no report has acknowledged it.
func (a *acceptor) retryUnsaved(ctx context.Context) {
	for backoff.Sleep(ctx, a.waits.FirstRetry) {
		a.node.mu.Lock()
		unsaved := a.node.unsaved
		a.node.mu.Unlock()
		if unsaved == nil {
			continue
		}
		if err := a.acceptFromBroker(unsaved.data); err != nil {
			a.log.Warn("failed to process a declaration", "error", err)
		}
	}
}
