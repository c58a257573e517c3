package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// DrainTimeout is how long requests in progress may delay the replacement of a backend or of the ingress.
const DrainTimeout = 30 * time.Second

// Client configures the ingress whose directory is Dir. Its methods are idempotent and safe for concurrent use within
// one process. Changes succeed while no ingress runs, and take effect when one starts.
type Client struct{ Dir string }

// writeMu serialises changes to the input files.
var writeMu sync.Mutex

// Set sends new requests to b, including held ones. It returns when earlier backends with the same ID have finished
// their requests, or after [DrainTimeout]. It does not wait for WebSockets, which last until their container stops.
func (c Client) Set(ctx context.Context, b Backend) error {
	b.Incarnation = incarnation(b.PID)
	return c.updateBackend(ctx, b.ID, func(*Backend) *Backend { return &b })
}

// Hold drains a backend like [Client.Set]. New requests go to other nodes, or else wait for the next Set or Remove.
// It does nothing if the ID is unknown.
func (c Client) Hold(ctx context.Context, id string) error {
	return c.updateBackend(ctx, id, func(old *Backend) *Backend {
		if old == nil {
			return nil
		}
		return &Backend{ID: id, CopyOf: old.CopyOf, Routes: old.Routes, Held: true}
	})
}

// Remove drains a backend like [Client.Set] and deletes it. New requests go to other nodes.
func (c Client) Remove(ctx context.Context, id string) error {
	return c.updateBackend(ctx, id, func(*Backend) *Backend { return nil })
}

// Backends returns the stored backends. Their predecessors may still be draining.
func (c Client) Backends() ([]Backend, error) {
	var stored []storedBackend
	err := c.read(BackendsFile, &stored)
	return decodeBackends(stored), err
}

// SetTable stores the table, and returns when every running ingress uses it.
func (c Client) SetTable(ctx context.Context, table Table) error {
	writeMu.Lock()
	err := c.write(TableFile, table)
	writeMu.Unlock()
	if err != nil {
		return err
	}
	_, err = c.Broadcast(ctx, Request{Op: OpReloadTable})
	return err
}

// Table returns the stored table, which is empty before the first [Client.SetTable].
func (c Client) Table() (Table, error) {
	var table Table
	err := c.read(TableFile, &table)
	return table, err
}

// Ready returns nil if the ingress process pid, or any if pid is 0, accepts connections. Its predecessor can then be
// stopped without failing a request.
func (c Client) Ready(ctx context.Context, pid int) error {
	responses, err := c.Broadcast(ctx, Request{Op: OpStatus})
	if slices.ContainsFunc(responses, func(r Response) bool { return r.Accepting && (pid == 0 || r.PID == pid) }) {
		return nil
	}
	return errors.Join(fmt.Errorf("the ingress in %s is not accepting connections", c.Dir), err)
}

func (c Client) updateBackend(ctx context.Context, id string, change func(*Backend) *Backend) error {
	if err := c.storeBackend(id, change); err != nil {
		return err
	}
	// Notify even if nothing changed: an earlier call may have been interrupted before the backend had drained.
	_, err := c.Broadcast(ctx, Request{Op: OpReloadBackends, Drain: id})
	return err
}

// storeBackend replaces a backend with the result of change. Nil stands for an absent backend.
func (c Client) storeBackend(id string, change func(*Backend) *Backend) error {
	writeMu.Lock()
	defer writeMu.Unlock()
	backends, err := c.Backends()
	if err != nil {
		return err
	}
	var old *Backend
	if i := slices.IndexFunc(backends, func(b Backend) bool { return b.ID == id }); i >= 0 {
		old = new(backends[i])
		backends = slices.Delete(backends, i, i+1)
	}
	updated := change(old)
	if reflect.DeepEqual(old, updated) {
		return nil
	}
	if updated != nil {
		backends = append(backends, *updated)
	}
	return c.write(BackendsFile, encodeBackends(backends))
}

func (c Client) read(name string, into any) error {
	if err := files.ReadJSON(filepath.Join(c.Dir, name), into); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (c Client) write(name string, v any) error {
	if err := makeDir(c.Dir); err != nil {
		return err
	}
	return files.WriteJSON(filepath.Join(c.Dir, name), v)
}

// makeDir creates a private directory without making its parents private.
func makeDir(dir string) error {
	if err := files.MakeParents(dir); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o700)
}
