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
	"github.com/mesh-control/mesh/reconcile/host/services"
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

// logKeeper retains the logs of containers beyond their removal.
type logKeeper struct {
	*environment
	protection *protection
	secrets    *redactor
	supervisor *services.Supervisor

	logs *logarchive.Archive
}

func (k *logKeeper) openLogArchive() *logarchive.Archive {
	return logarchive.Open(logarchive.Config{
		Dir:         k.layout.statePath(logArchiveDirectory),
		ModuleBytes: min(moduleLogBytes, cmp.Or(diskguard.ReadSpace(k.layout.State).Total/moduleLogShare, moduleLogBytes)),
		Engine:      k.engine, Redact: k.secrets.redactLine, HasRoom: k.hasRoomForLogs,
	})
}

// hasRoomForLogs turns false well before the disk is full, so that logs never take the space of a released reserve.
func (k *logKeeper) hasRoomForLogs() bool { return !diskguard.IsShort(k.layout.State) }

func logSource(c engine.Container) logarchive.Container {
	epoch, _ := strconv.ParseInt(c.Labels[engine.LabelEpoch], 10, 64) // without these labels, the lines have no release
	generation, _ := strconv.ParseInt(c.Labels[engine.LabelGeneration], 10, 64)
	return logarchive.Container{ID: c.ID, Resource: c.Resource(), Epoch: epoch, Generation: generation}
}

// listLogSources returns the containers of a module, or of all if module is empty. It omits jobs, whose output the controller stores.
func (k *logKeeper) listLogSources(ctx context.Context, module string) (sources []logarchive.Container, _ error) {
	if k.engine == nil {
		return nil, nil
	}
	labels := k.ownerLabels()
	if module != "" {
		labels[engine.LabelModule] = module
	}
	containers, err := k.engine.ListStarted(ctx, labels)
	for _, c := range containers {
		if !c.IsJob() {
			sources = append(sources, logSource(c))
		}
	}
	return sources, err
}

// archiveLogs copies the containers' new lines into the archive until ctx is done.
func (k *logKeeper) archiveLogs(ctx context.Context) {
	var due map[string]time.Time
	for backoff.Sleep(ctx, logCopyInterval) {
		var err error
		if due, err = k.copyAndTrimLogs(ctx, due); err != nil && ctx.Err() == nil && !engine.Unreachable(err) {
			k.log.Warn("failed to store container logs", "error", err)
		}
	}
}

// copyAndTrimLogs takes and returns the time of each container's next copy.
func (k *logKeeper) copyAndTrimLogs(ctx context.Context, due map[string]time.Time) (map[string]time.Time, error) {
	sources, err := k.listLogSources(ctx, "")
	if err != nil {
		return due, err
	}
	next := map[string]time.Time{}
	for _, c := range sources {
		started := time.Now()
		if next[c.ID] = due[c.ID]; started.Before(due[c.ID]) || !k.hasRoomForLogs() {
			continue
		}
		err = errors.Join(err, k.copyLog(ctx, c))
		next[c.ID] = started.Add(logCopyPauseFactor * time.Since(started))
	}
	limit := int64(moduleLogBytes)
	if guards := k.protection.diskGuards(); len(guards) > 0 && guards[0].Status().Level == pressure.Full {
		limit = fullDiskLogBytes
	}
	return next, errors.Join(err, k.logs.Trim(limit, time.Now(), sources))
}

func (k *logKeeper) copyLog(ctx context.Context, c logarchive.Container) error {
	ctx, cancel := context.WithTimeout(ctx, logCopyTimeout)
	defer cancel()
	err := k.logs.Copy(ctx, c)
	if removed := errors.Is(err, engine.ErrNotFound) || errors.Is(err, context.Canceled); removed {
		return nil
	}
	return err
}

// finishLog stores the last lines of a container that is about to be removed.
func (k *logKeeper) finishLog(ctx context.Context, c engine.Container) {
	if c.Next { // it has never run
		return
	}
	ctx, cancel := context.WithTimeout(ctx, logFinishTimeout)
	defer cancel()
	if err := k.logs.Finish(ctx, logSource(c)); err != nil {
		k.log.Warn("failed to store the last lines of a container", "resource", c.Resource(), "error", err)
	}
}

// pruneLogs deletes the logs of the modules that have left the node. Those of a stopped module stay.
func (k *logKeeper) pruneLogs(needed neededArtifacts, current schema.Declaration) error {
	relaunched := declaredModules(current)[needed.removed] // while the order was waiting
	err := k.logs.DeleteModules(func(module string) bool { return (module == needed.removed && !relaunched) || !needed.modules[module] })
	if relaunched {
		err = errors.Join(err, k.logs.DeleteFinished(needed.removed, needed.removedAt))
	}
	var keep []string
	for module := range needed.modules {
		keep = append(keep, k.logs.Resources(module)...)
	}
	for resource := range needed.resources {
		keep = append(keep, resource)
	}
	return errors.Join(err, k.commandMachine().PruneRetainedLogs(keep))
}
