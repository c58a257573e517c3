package state

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// writer changes the managed lists through the API methods of their commands, which check permissions and write the audit log.
type writer struct {
	*view
	calls   api.Caller
	dryRun  bool
	files   sopsfile.Set
	values  map[string]string // by [sopsfile.Request]
	configs map[api.ConfigRef]*configEdit
	notes   []string
}

// configEdit collects the changes to one config, because each call adds a revision, and only so many are retained.
type configEdit struct {
	plain, secret map[string]string
	unset         []string
}

type writeStep func(context.Context, *writer) error

func newWriter(v *view, files sopsfile.Set, values map[string]string, dryRun bool) *writer {
	caller := v.Caller
	if dryRun { // planning needs no permission to write
		caller = unrestricted(caller.Name)
	}
	calls, _ := v.API.(nester).Within(v.Tx, caller, dryRun)
	return &writer{view: v, calls: calls, dryRun: dryRun, files: files, values: values, configs: map[api.ConfigRef]*configEdit{}}
}

func call[In, Out any](ctx context.Context, w *writer, method api.Call[In, Out], in In) error {
	_, err := method.Do(ctx, w.calls, in)
	return err
}

// value returns a decrypted value. A dry run has none, and uses a random one.
func (w *writer) value(reference string) string {
	if w.dryRun && reference != "" {
		return rand.Text()
	}
	return w.values[w.files.RequestFor(reference)]
}

func (w *writer) editConfig(config api.ConfigRef) *configEdit {
	if w.configs[config] == nil {
		w.configs[config] = &configEdit{plain: map[string]string{}, secret: map[string]string{}}
	}
	return w.configs[config]
}

func flushConfigs(ctx context.Context, w *writer) error {
	// A file may be shared by modules, and may precede the commit that uses a variable. A plan also precedes the builds of its commit.
	client := parent.Operation{Config: parent.Config{AllowUnused: true, AllowShadowed: w.dryRun}}.Client(w.calls)
	for config, edit := range w.configs {
		for _, in := range []api.ConfigChangeIn{{ConfigRef: config, Set: edit.plain, Plain: true, Unset: edit.unset}, {ConfigRef: config, Set: edit.secret}} {
			if len(in.Set)+len(in.Unset) == 0 {
				continue
			}
			if _, err := api.ConfigChange.Do(ctx, client, in); err != nil {
				return nameError("config", compose.ConfigOwner(config), err)
			}
		}
	}
	return nil
}

func (w *writer) apply(ctx context.Context, changes managedChanges, prune bool) error {
	for reference := range changes.needed {
		if _, sent := w.values[w.files.RequestFor(reference)]; !sent && !w.dryRun {
			return &api.Error{
				Code: api.CodeInvalidInput, Message: "the request lacks the decrypted value of " + reference, Remedy: "apply with the mesh command of this release",
			}
		}
	}
	var removals []writeStep
	if prune {
		removals = slices.Clone(changes.removals)
		slices.Reverse(removals) // operators before their roles
	}
	for _, step := range slices.Concat(changes.puts, removals, []writeStep{flushConfigs}, changes.records) {
		if err := step(ctx, w); err != nil {
			return err
		}
	}
	return nil
}
