package host

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

const (
	// startupDirectory, in the host's state, has a [layer.Startup] for each container.
	startupDirectory = "startups"
	// assumedStartup is the startup time of a container whose start an older host did not record.
	assumedStartup = 10 * time.Second
	// maxStartup is the age from which a container may have data although it has never passed its health check.
	maxStartup = 5 * time.Minute
	// fileClockLag is how far the times of files can be behind the clock.
	fileClockLag = 20 * time.Millisecond
	// The pause between two scans for the report is at least scanInterval, and scanPauseFactor times the duration of the first.
	scanInterval    = 30 * time.Second
	scanPauseFactor = 200
	// noPointTimeout ends the effect of [written.ScanIn.NoPoint] if its release never arrives.
	noPointTimeout = 15 * time.Minute
	// maxHeaders bounds the files of a container that are opened to recognise a database.
	maxHeaders = 8
	// maxListed bounds the paths of a container and the failed points in a message.
	maxListed = 20
)

// writtenFiles finds and saves the data that containers have outside their mounts.
type writtenFiles struct {
	*environment
	node    *nodeState
	runners *runner.Set

	newVolumes *nameFile // see [fileHandover.recordNewVolumes]
	taken      sync.Map  // maps a container's ID to the paths that were copied for its successor
	noPoint    sync.Map  // maps a container's ID to the time until which it needs no restore point

	mu     sync.Mutex
	found  map[string][]written.Path // by container ID
	failed []written.Point           // in memory, because the disk may be full
}

func (wf *writtenFiles) startupFile(id string) string {
	return filepath.Join(wf.layout.statePath(startupDirectory), id)
}

// saveStartup does not sync, because a lost record only makes the host guess.
func (wf *writtenFiles) saveStartup(id string, startup layer.Startup) {
	text, err := json.Marshal(startup)
	name := wf.startupFile(id)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, text, 0o600)); err != nil {
		wf.log.Warn("failed to record the start of a container", "error", err)
	}
}

// recordReady ends a container's startup, the first time that it passes its health check.
func (wf *writtenFiles) recordReady(ctx context.Context, c engine.Container) {
	var startup layer.Startup
	if files.ReadJSON(wf.startupFile(c.ID), &startup) != nil || !startup.Ready.IsZero() {
		return
	}
	if startup.Ready = time.Now().Add(-fileClockLag); time.Since(c.Started) > maxStartup {
		startup.Ready = c.Started.Add(maxStartup)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the time alone is enough for most containers
	defer cancel()
	if changes, err := wf.readLayer(ctx, c, layer.IsDisposable); err == nil {
		startup.Learn(changes)
	}
	wf.saveStartup(c.ID, startup)
}

// mountedFiles maps the targets of a container's writable "files" to their sources. They are replaced with the container.
func (wf *writtenFiles) mountedFiles(c engine.Container) map[string]string {
	sources := map[string]string{}
	for _, m := range c.Mounts {
		if m.Writable && isWithinDir(m.Source, wf.layout.Path(containerFilesPath)) {
			sources[m.Target] = m.Source
		}
	}
	return sources
}

func mountedPaths(c engine.Container, except map[string]string) (targets []string) {
	for _, m := range c.Mounts {
		if except[m.Target] == "" {
			targets = append(targets, m.Target)
		}
	}
	return targets
}

// readLayer lists what would be deleted with a container.
func (wf *writtenFiles) readLayer(ctx context.Context, c engine.Container, skip func(name, workingDir string) bool) (engine.Layer, error) {
	changes, err := wf.engine.ReadLayer(ctx, c.ID, func(name, workingDir string) bool {
		return skip(name, workingDir) || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return written.Within(name, m.Target) })
	})
	if err != nil {
		return changes, err
	}
	for target, source := range wf.mountedFiles(c) {
		if info, err := os.Stat(source); err == nil && !skip(target, changes.WorkingDir) {
			changes.Changes = append(changes.Changes, engine.Change{Path: target, Size: info.Size(), Modified: info.ModTime(), Source: source})
		}
	}
	return changes, nil
}

func (wf *writtenFiles) readLayerAt(ctx context.Context, c engine.Container, dir string) (engine.Layer, error) {
	return wf.readLayer(ctx, c, func(name, _ string) bool { return !written.Within(dir, name) && !written.Covers([]string{dir}, name) })
}

// findData returns the data that would be lost with a container, apart from the settled paths.
func (wf *writtenFiles) findData(ctx context.Context, c engine.Container, settled []string) ([]written.Path, error) {
	survey := layer.Survey{Started: c.Started, Single: slices.Collect(maps.Keys(wf.mountedFiles(c)))}
	recorded := files.ReadJSON(wf.startupFile(c.ID), &survey.Startup) == nil
	starting := recorded && time.Since(c.Started) < maxStartup
	neverServed := c.Started.IsZero() || (survey.Startup.Ready.IsZero() && (starting || hasFinished(c)))
	if neverServed || ownmodules.Has(c.Labels[engine.LabelModule]) {
		return nil, nil
	}
	for _, v := range layer.Carried(c) {
		settled = append(slices.Clip(settled), v.Path)
	}
	settled = slices.Concat(settled, disposableVMPaths(wf.node.currentDeclaration(), c.Resource()))
	var err error
	survey.Layer, err = wf.readLayer(ctx, c, func(name, dir string) bool { return written.Covers(settled, name) || layer.IsDisposable(name, dir) })
	if err != nil {
		return nil, err
	}
	if survey.Startup.Ready.IsZero() {
		survey.Startup.Ready = survey.Created.Add(assumedStartup)
	}
	opened := 0
	survey.Header = func(name string) []byte {
		if opened++; opened > maxHeaders {
			return nil
		}
		return wf.opener(ctx, c.ID).ReadHeader(name)
	}
	paths := survey.FindData()
	for i := range paths {
		paths[i].Resource = c.Resource()
	}
	return paths, nil
}

// currentContainers omits jobs, and the temporary containers of an update. An empty module selects all.
func (wf *writtenFiles) currentContainers(ctx context.Context, module string) ([]engine.Container, error) {
	if wf.engine == nil {
		return nil, nil
	}
	labels := wf.ownerLabels()
	if module != "" {
		labels[engine.LabelModule] = module
	}
	all, err := wf.engine.List(ctx, labels)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(c engine.Container) bool { return c.IsJob() || c.Next || c.Previous }), nil
}

func (wf *writtenFiles) handleScanWritten(ctx context.Context, order command.Order) (any, error) {
	var in written.ScanIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	containers, err := wf.currentContainers(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	all := []written.Path{}
	for _, c := range containers {
		settled, affected := in.Containers[c.Resource()]
		if wf.noPoint.Delete(c.ID); !affected {
			continue
		}
		if in.NoPoint {
			wf.noPoint.Store(c.ID, time.Now().Add(noPointTimeout))
		}
		paths, err := wf.findData(ctx, c, settled)
		if err != nil {
			return nil, err
		}
		if all = append(all, paths...); len(paths) > 0 {
			wf.setFoundData(c.ID, paths)
		}
	}
	return all, nil
}

func (wf *writtenFiles) setFoundData(id string, paths []written.Path) {
	paths = paths[:min(len(paths), maxListed)]
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if len(paths) != len(wf.found[id]) {
		trySignal(wf.reportDue)
	}
	if wf.found[id] = paths; len(paths) == 0 {
		delete(wf.found, id)
	}
}

// watchWrittenFiles scans all containers for the report, until ctx is done.
func (wf *writtenFiles) watchWrittenFiles(ctx context.Context) {
	for pause := scanInterval; backoff.Sleep(ctx, pause); {
		containers, err := wf.currentContainers(ctx, "")
		if err != nil {
			continue // the runners report the engine's failure
		}
		started := time.Now()
		for _, c := range containers {
			if paths, err := wf.findData(ctx, c, schema.PathRulesOf(c.Labels).Discard); err == nil {
				wf.setFoundData(c.ID, paths)
			}
		}
		wf.mu.Lock()
		maps.DeleteFunc(wf.found, func(id string, _ []written.Path) bool {
			return !slices.ContainsFunc(containers, func(c engine.Container) bool { return c.ID == id })
		})
		wf.mu.Unlock()
		pause = max(scanInterval, scanPauseFactor*time.Since(started))
	}
}

func (wf *writtenFiles) reportWrittenFiles(r *schema.Report) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	section := written.Report{Points: append(appdata.ListWrittenPoints(wf.layout.State), wf.failed...)}
	for _, id := range slices.Sorted(maps.Keys(wf.found)) {
		section.Paths = append(section.Paths, wf.found[id]...)
	}
	if len(section.Paths)+len(section.Points) > 0 {
		setInventory(r, written.InventoryKey, section)
	}
}

// saveDataAndRemove removes a container, and first saves its data in a restore point. A failure to save is reported but
// prevents nothing, because a rollback must work on a full disk.
func (u *moduleUpdate) saveDataAndRemove(ctx context.Context, c engine.Container) error {
	if !u.written.skipsPoint(c) {
		u.written.saveData(ctx, u.modulePlan, c)
	}
	if err := u.logKeeper.retainLogAndRemove(ctx, c); err != nil {
		return err
	}
	u.written.noPoint.Delete(c.ID)
	u.written.taken.Delete(c.ID)
	u.written.setFoundData(c.ID, nil)
	_ = os.Remove(u.written.startupFile(c.ID)) // an older host has written none
	return nil
}

func (wf *writtenFiles) skipsPoint(c engine.Container) bool {
	until, found := wf.noPoint.Load(c.ID)
	return found && time.Now().Before(until.(time.Time))
}

func (wf *writtenFiles) saveData(ctx context.Context, p *modulePlan, c engine.Container) {
	settled := schema.PathRulesOf(c.Labels).Discard
	if successor, declared := findResourceByID(p.resources, c.Resource()); declared {
		settled = schema.PathRulesOf(successor.Labels).Discard
		if taken, found := wf.taken.Load(c.ID); found {
			settled = append(settled, taken.([]string)...)
		}
	}
	point := written.Point{Module: p.module, Epoch: p.declaration.Epoch, Generation: p.declaration.Generation, Time: clock.Now().UTC()}
	var err error
	if point.Paths, err = wf.findData(ctx, c, settled); err == nil && len(point.Paths) > 0 {
		err = appdata.SaveWrittenPoint(wf.layout.State, point, func(v layer.Volume) error {
			changes, err := wf.readLayerAt(ctx, c, v.Path)
			if err != nil {
				return err
			}
			return v.Replace(changes, wf.opener(ctx, c.ID))
		})
	}
	if err == nil || errors.Is(err, engine.ErrNotFound) {
		return
	}
	wf.log.Error("failed to save the files that a container has written", "resource", c.Resource(), "error", err)
	point.Failure, point.Paths = err.Error(), point.Paths[:min(len(point.Paths), maxListed)]
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.failed = append(wf.failed[max(0, len(wf.failed)-maxListed):], point)
}
