package host

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/diskguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/logarchive"
	"github.com/mesh-control/mesh/schema"
)

const (
	logArchiveDirectory = "log-archive"
	// A module's stored logs take at most moduleLogBytes, and one part in moduleLogShare of the disk.
	moduleLogBytes   = 128 << 20
	moduleLogShare   = 200
	fullDiskLogBytes = 4 << 20

	logCopyInterval = 15 * time.Second
	logCopyTimeout  = time.Minute
	// logCopyPauseFactor limits the time spent on a container that floods its log.
	logCopyPauseFactor = 5
	logFinishTimeout   = 10 * time.Second
)

func (h *Host) openLogArchive() *logarchive.Archive {
	return logarchive.Open(logarchive.Config{
		Dir:         h.layout.statePath(logArchiveDirectory),
		ModuleBytes: min(moduleLogBytes, cmp.Or(diskguard.ReadSpace(h.layout.State).Total/moduleLogShare, moduleLogBytes)),
		Engine:      h.engine, Redact: h.secrets.redactLine, HasRoom: h.hasRoomForLogs,
	})
}

// hasRoomForLogs turns false well before the disk is full, so that logs never take the space of a released reserve.
func (h *Host) hasRoomForLogs() bool { return !diskguard.IsShort(h.layout.State) }

func logSource(c engine.Container) logarchive.Container {
	epoch, _ := strconv.ParseInt(c.Labels[engine.LabelEpoch], 10, 64) // without these labels, the lines have no release
	generation, _ := strconv.ParseInt(c.Labels[engine.LabelGeneration], 10, 64)
	return logarchive.Container{ID: c.ID, Resource: c.Resource(), Epoch: epoch, Generation: generation}
}

// listLogSources returns the containers of a module, or of all if module is empty. It omits jobs, whose output the controller stores.
func (h *Host) listLogSources(ctx context.Context, module string) (sources []logarchive.Container, _ error) {
	if h.engine == nil {
		return nil, nil
	}
	labels := h.ownerLabels()
	if module != "" {
		labels[engine.LabelModule] = module
	}
	containers, err := h.engine.ListStarted(ctx, labels)
	for _, c := range containers {
		if !c.IsJob() {
			sources = append(sources, logSource(c))
		}
	}
	return sources, err
}

// archiveLogs copies the containers' new lines into the archive until ctx is done.
func (h *Host) archiveLogs(ctx context.Context) {
	var due map[string]time.Time
	for backoff.Sleep(ctx, logCopyInterval) {
		var err error
		if due, err = h.copyAndTrimLogs(ctx, due); err != nil && ctx.Err() == nil && !engine.Unreachable(err) {
			h.log.Warn("failed to store container logs", "error", err)
		}
	}
}

// copyAndTrimLogs takes and returns the time of each container's next copy.
func (h *Host) copyAndTrimLogs(ctx context.Context, due map[string]time.Time) (map[string]time.Time, error) {
	sources, err := h.listLogSources(ctx, "")
	if err != nil {
		return due, err
	}
	next := map[string]time.Time{}
	for _, c := range sources {
		started := time.Now()
		if next[c.ID] = due[c.ID]; started.Before(due[c.ID]) || !h.hasRoomForLogs() {
			continue
		}
		err = errors.Join(err, h.copyLog(ctx, c))
		next[c.ID] = started.Add(logCopyPauseFactor * time.Since(started))
	}
	limit := int64(moduleLogBytes)
	if guards := h.protection.diskGuards(); len(guards) > 0 && guards[0].Status().Level == pressure.Full {
		limit = fullDiskLogBytes
	}
	return next, errors.Join(err, h.logs.Trim(limit, time.Now(), sources))
}

func (h *Host) copyLog(ctx context.Context, c logarchive.Container) error {
	ctx, cancel := context.WithTimeout(ctx, logCopyTimeout)
	defer cancel()
	err := h.logs.Copy(ctx, c)
	if removed := errors.Is(err, engine.ErrNotFound) || errors.Is(err, context.Canceled); removed {
		return nil
	}
	return err
}

// finishLog stores the last lines of a container that is about to be removed.
func (h *Host) finishLog(ctx context.Context, c engine.Container) {
	if c.Next { // it has never run
		return
	}
	ctx, cancel := context.WithTimeout(ctx, logFinishTimeout)
	defer cancel()
	if err := h.logs.Finish(ctx, logSource(c)); err != nil {
		h.log.Warn("failed to store the last lines of a container", "resource", c.Resource(), "error", err)
	}
}

// pruneLogs deletes the logs of the modules that have left the node. Those of a stopped module stay.
func (h *Host) pruneLogs(needed neededArtifacts, current schema.Declaration) error {
	relaunched := declaredModules(current)[needed.removed] // while the order was waiting
	err := h.logs.DeleteModules(func(module string) bool { return (module == needed.removed && !relaunched) || !needed.modules[module] })
	if relaunched {
		err = errors.Join(err, h.logs.DeleteFinished(needed.removed, needed.removedAt))
	}
	var keep []string
	for module := range needed.modules {
		keep = append(keep, h.logs.Resources(module)...)
	}
	for resource := range needed.resources {
		keep = append(keep, resource)
	}
	return errors.Join(err, h.commandMachine().PruneRetainedLogs(keep))
}
